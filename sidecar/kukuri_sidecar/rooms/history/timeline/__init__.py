"""Lets the host follow a topic's messages and change them.

- ``cursors.py`` passes stored and live messages to the host, and ``following.py`` is their registry.
- ``amending.py`` makes our edits and reactions, and ``retraction.py`` takes a message back.
"""
