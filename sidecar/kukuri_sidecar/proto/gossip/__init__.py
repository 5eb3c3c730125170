"""iroh-gossip for any number of topics: membership (HyParView), broadcast (PlumTree), partition repair.

A sans-IO package: it knows peers by id only, and no connections, frames or clocks; time is the argument
``now``. Start with ``events`` (inputs and effects) and ``state.GossipCore``. Each topic has one
``hyparview``, one ``plumtree`` and one ``probe``. ``tests/sim`` measures delivery at 100 and 1,000 nodes.

Sidecars send each other small payloads where a Rust node gets an announcement (``copies``), so a message
takes the shortest path. A publisher's first message goes to every neighbour; links that delivered it twice
are left out of the next ones (``source_trees``), which gives each publisher a tree of its own. Above some
hundred messages a second, over all topics, only PlumTree's common tree is used.
"""
