"""Persistent state: the profile and its lock, our secret key, and what earlier runs learnt of peers.

Files keep the fields that newer versions wrote (``unknown_fields``), and every write replaces a whole file.
"""
