"""Discovers iroh nodes on the local network by mDNS.

This package does no I/O. Its schedule of queries and answers is based on the Rust crate swarm-discovery.
``wire.local_record`` has the message format.

Besides our addresses, we publish an opaque tag for each topic. Only that topic's members recognize the tag. A
query can also ask for specific endpoints, again by opaque tags, and those endpoints answer at once.
"""
