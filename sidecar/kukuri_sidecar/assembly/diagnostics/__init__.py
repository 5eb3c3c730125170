"""Diagnostics that explain why peers are not found or connections break.

Probes collect data. They contact only configured hosts, with limits on time and packet count. Checks then
evaluate the data without I/O. Root causes are reported before their symptoms.
"""
