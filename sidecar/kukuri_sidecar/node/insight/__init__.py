"""Insight: metrics, health and privacy disclosures of the node.

Services keep plain counters and report how full their bounds are (``fill``). Once a second ``insight`` reads
them; ``health`` is a pure function of those readings and the time.
"""
