"""iroh-gossip for any number of topics: membership (HyParView), broadcast (PlumTree), partition repair.

This package does no I/O. It identifies peers by id, and the caller passes the time as ``now``. Start reading
at ``events`` (inputs and effects) and ``state.GossipCore``. Each topic has one ``hyparview``, one
``plumtree`` and one ``probe``. ``tests/sim`` measures delivery at 100 and 1,000 nodes.

Peers that run this program use two extensions. They send small payloads in place of IHaves, so a message
takes the shortest path (``copies``). They also build a tree per publisher, which omits the links that carried
duplicates of its first message (``source_trees``). Both extensions switch off above a total of a few hundred
messages a second.
"""
