"""Configuration: its fields, the layers they come from, and how a change reaches a running node.

A configuration is immutable: a change creates a new object, which is passed to every service. Steps that can
fail, such as binding a socket or writing the file, run before the services see the change.
"""
