"""Discovery: finds an endpoint's addresses by its id from several sources, and publishes our own record.

Addresses are only hints: a wrong address wastes a dial, and the QUIC handshake proves the peer's identity.
This package knows nothing of topics or connections. The record formats are iroh's.

While a peer is being dialled, all discovery providers (DHT, DNS, ...) are queried in parallel, and each
address found is added to the running dial. ``freshness`` rejects replayed records, ``publisher`` republishes
our own record periodically, and ``sources`` turns a configuration into the set of providers.
"""
