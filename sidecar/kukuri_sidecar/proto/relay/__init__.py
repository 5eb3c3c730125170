"""Client and server of iroh's relay protocol: authentication, forwarding of datagrams, keep-alive.

This package handles whole messages and does no I/O; the caller owns the WebSocket. Source: iroh-relay 1.6.0
src/protos.
"""
