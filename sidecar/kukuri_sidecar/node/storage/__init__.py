"""The profile folder, which stores our secret key and the state that survives a restart.

JSON files are always replaced whole. A rewrite preserves any fields that a newer release added.
"""
