"""Handshake data counts only at the encryption level that TLS reads from (RFC 9001 section 4.1.3)."""

from __future__ import annotations

import pytest
from aioquic.quic.packet import QuicErrorCode
from aioquic.tls import Epoch

from kits.quic_net import QuicNet
from kukuri_sidecar.errors import HandshakeFailed
from kukuri_sidecar.proto.quic.bounded import BoundedConnection
from kukuri_sidecar.proto.quic.events import Established


@pytest.mark.parametrize("is_client", [True, False], ids=["client", "server"])
@pytest.mark.parametrize("fault", ["key in Initial packets", "byte left over"])
def test_a_peer_that_mixes_up_the_levels_is_refused(
    fault: str, is_client: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    push = BoundedConnection._push_crypto_data

    def mix_up(quic: BoundedConnection) -> None:
        if quic._is_client is is_client:
            initial, handshake = (quic._crypto_buffers[one] for one in (Epoch.INITIAL, Epoch.HANDSHAKE))
            if fault == "key in Initial packets":
                initial.push_bytes(bytes(handshake))
                handshake.clear()
            elif bytes(initial):
                initial.push_bytes(b"\x0b")
        push(quic)

    monkeypatch.setattr(BoundedConnection, "_push_crypto_data", mix_up)
    net = QuicNet()
    client, server = net.pair()
    dialled = client.dial(server)
    net.run(1)
    assert not server.of(Established)
    assert not client.of(Established)
    error = net.failure(client, dialled)
    assert isinstance(error, HandshakeFailed)
    assert error.details["code"] == QuicErrorCode.PROTOCOL_VIOLATION
    assert not server.core.connections
    assert server.core.counters.library_errors == client.core.counters.library_errors == 0
