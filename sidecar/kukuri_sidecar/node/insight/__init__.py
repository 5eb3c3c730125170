"""Insight: metrics, health and privacy disclosures of the node.

Each service keeps plain counters and reports the usage of its limits through ``fill``. The ``insight`` module
reads both; the ``health`` module derives the node's health from one reading a second, without I/O.
"""
