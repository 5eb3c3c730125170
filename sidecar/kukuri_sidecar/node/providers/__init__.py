"""Custom discovery providers: the application, by JSON-RPC, and Python plugins.

This package keeps the registered providers and the open questions; node/discovery judges the answers.
"""
