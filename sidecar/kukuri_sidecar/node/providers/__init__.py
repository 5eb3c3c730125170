"""Custom discovery providers, implemented by the application over JSON-RPC or by Python plugins.

This package tracks the providers and the pending requests to them; node/discovery evaluates the responses.
"""
