"""Connections to peers, shared by all protocols: dialling, admission, reputation and eviction.

``protocols`` says how a protocol plugs in, and ``leases`` how long a connection stays. ``link`` carries
frames on one connection, and ``links`` routes them.

``pool`` owns the connections. ``dial_scheduler`` decides when to dial, and ``dial`` tries a peer's
addresses in parallel. ``searches`` looks up missing addresses. ``sharing`` has the rules for a full pool,
and ``eviction`` applies them. ``absences`` keeps the back-off of peers that are away, and ``waiters``
lets protocols wait for one. ``guesses`` lets a dial try our own relay for a peer that the host has named.

``path_upgrades`` migrates outbound connections to a better path, for example from a relay to a direct path.
``hole_puncher`` opens a direct path between two peers behind NATs. If a Rust iroh node dials us through a
relay, ``dial_back`` opens an outbound connection, which we can migrate.

``reputation`` bans peers that flood us, send malformed frames or fail to deliver announced messages. Packet
loss and silence never count against a peer. ``opinions`` stores the application's per-peer settings.
"""
