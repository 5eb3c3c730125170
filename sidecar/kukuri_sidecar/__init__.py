"""A sidecar process for serverless publish/subscribe.

It talks to the application in JSON-RPC over stdio, and to peers in iroh-gossip over QUIC.
"""

__version__ = "0.11.0"
