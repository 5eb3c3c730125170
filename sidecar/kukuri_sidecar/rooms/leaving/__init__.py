"""Leaving a topic, a group or an account without erasing the last copy of anything.

``service`` has the steps, and ``losses`` the reasons for a refusal. ``stored`` reads a topic that is not
joined, and ``person`` finds what only this device has of its person. ``moving`` finishes a move
to a new computer.
"""
