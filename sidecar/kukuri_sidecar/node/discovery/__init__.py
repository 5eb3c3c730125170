"""Discovery: finds an endpoint's addresses by its id from several sources, and publishes our own record.

Addresses are only hints: a wrong one wastes a dial, and the QUIC handshake proves the peer's identity. This
package knows nothing of topics or connections. The record formats are iroh's.

All providers are asked at once while a peer is dialled, and the addresses that they find join that dial.
``freshness`` ignores replayed records, ``publisher`` keeps our own record alive in each sink, ``sources``
turns a configuration into the set of providers.
"""
