"""Keeps the messages of topics that were joined with ``history``, and exchanges them with neighbours.

Only ``history.py`` is imported at the start; the other modules are loaded for the first such topic.
"""
