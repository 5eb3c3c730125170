"""Client and server of iroh's relay protocol: authentication, forwarding of datagrams, keep-alive.

It works on whole messages; the WebSocket below them is the driver's. Source: iroh-relay 1.6.0 src/protos.
"""
