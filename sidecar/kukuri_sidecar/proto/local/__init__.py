"""Discovery of iroh nodes on the local network by multicast DNS, timed like the Rust crate swarm-discovery.

No sockets in here, and topics appear only as opaque tags. ``wire.local_record`` has the message format.

Beside its addresses a sidecar publishes a tag for each topic, which only members can interpret. Its queries
name the wanted endpoints and topics by the same kind of tag, and those answer at once.
"""
