"""Commands for people. Each starts this program as a sidecar and uses only its JSON-RPC API.

So a person sees what an application gets, and none of this is loaded when the program serves an application.
"""
