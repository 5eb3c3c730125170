"""Diagnostics: finds out why peers are not found or connections break.

Probes collect facts; they are bounded in time and packets and contact only configured hosts. Checks judge the
facts without I/O, causes before their consequences.
"""
