"""The node's metrics, health and privacy report.

Each service keeps counters and reports its resource usage through ``Service.fill``. The ``insight`` module
samples both. The ``health`` module derives the node's health from these samples, without I/O.
"""
