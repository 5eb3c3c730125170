"""Gets groups a keeper from the configuration's ``keepers``. The keeper's side is in ``servers``.

It knows nothing of accounts, which sign their home's invitation themselves.
"""
