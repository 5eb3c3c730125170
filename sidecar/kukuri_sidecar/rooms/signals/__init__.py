"""Live data that goes straight to the members who listen (docs/reference/signals.md).

- ``service.py`` has the service. It loads the modules below when the host first sends or listens.
- ``exchange.py`` holds what all topics share: the rate limits, and the tags that name a signal's topic.
- ``part.py`` joins a topic to its ``sender.py`` and to its host. ``proto/signals.py`` has their rules.
"""
