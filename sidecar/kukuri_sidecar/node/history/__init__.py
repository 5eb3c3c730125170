"""Keeps the messages of topics that were joined with ``history``, and exchanges them with neighbours.

Only ``history`` and ``inbox`` are imported at startup. The rest is imported when a topic first needs history.
"""
