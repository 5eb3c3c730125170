"""Connections to peers, shared by all topics: dialling, admission, reputation and eviction.

``pool`` keeps one connection per peer. ``dial_scheduler`` decides when to dial, ``dial`` tries all addresses
of a peer at once, ``searches`` looks up missing addresses, ``eviction`` keeps the pool within its size.

``path_upgrades`` looks for a better path while a connection lives, for instance a direct one instead of a
relay: the side that dialled pings the peer at other addresses and migrates to the first that answers.
``hole_puncher`` lets two peers behind NATs, connected by a relay, tell each other their addresses and ping
them at the same moment, so that both NATs let the other side in. A connection that a Rust node dialled cannot
be moved, so ``dial_back`` replaces it by one that we dial.

``reputation`` combines bans, earned by floods, malformed frames and announcements without a payload, with the
application's opinion (``opinions``). Loss and silence are never held against a peer.
"""
