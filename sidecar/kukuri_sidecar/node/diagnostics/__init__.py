"""Diagnostics: finds out why peers are not found or connections break.

Probes collect facts; they are bounded in time and packets and contact only configured hosts. Checks evaluate
those facts without I/O. A root cause is reported before the failures that follow from it.
"""
