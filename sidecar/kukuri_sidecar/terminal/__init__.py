"""Terminal commands. Each starts this program as a child process and uses only its JSON-RPC API.

The commands therefore show exactly what an application would get.
"""
