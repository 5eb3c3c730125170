"""Files on the wire of iroh-blobs (docs/reference/files.md). Only ``blobs.py`` is imported at the start.

The rest knows the pool and asks the topics for keys and members; nothing else knows of it.
"""
