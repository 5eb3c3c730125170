"""Configuration: its fields, the layers they come from, and how a change reaches a running node.

A configuration is immutable. A change creates a new one, and ``live`` passes it to every service; whatever
can fail, such as binding a socket or writing the file, happens before.
"""
