"""Stores the past messages of topics that enable history, and syncs these messages with neighbours.

Only the modules ``history`` and ``inbox`` are imported at startup. The others are imported on first use.
"""
