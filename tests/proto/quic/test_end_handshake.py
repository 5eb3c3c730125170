"""The handshake state that is freed after confirmation is not needed later."""

from __future__ import annotations

from aioquic import tls
from aioquic.buffer import BufferWriter
from aioquic.quic.packet import QuicErrorCode, QuicFrameType

from kits.quic_net import QuicNet
from kits.quic_packets import sealed
from kukuri_sidecar.proto.quic import bounded


def test_late_packets_of_the_handshake_change_nothing() -> None:
    net = QuicNet()
    client, server = net.pair()
    dialled, inbound = net.connect(client, server)
    net.run(1)
    for _, source, target, data in list(net.sent):
        net.send(data, source, target)
    net.run(1)
    stream = dialled.open_uni()
    dialled.send(stream, b"still here", is_end=False)
    client.pump()
    net.run(1)
    assert inbound._quic._streams[stream].receiver.highest_offset == len(b"still here")
    assert not dialled.is_closed
    assert not inbound.is_closed
    shared = bounded._NO_PACKETS
    assert (len(shared.ack_queue), shared.sent_packets, shared.largest_received_packet) == (0, {}, -1)
    assert not bounded._NO_KEYS.recv.is_valid()
    assert not bounded._NO_KEYS.send.is_valid()
    assert bounded._NO_MESSAGES.receiver.highest_offset == 0


def test_a_client_reads_tickets_and_a_server_refuses_everything() -> None:
    """We ask for no session tickets, and Rust servers then send none. Another server still may."""
    net = QuicNet()
    client, server = net.pair()
    dialled, inbound = net.connect(client, server)
    net.run(1)
    buffer = BufferWriter()
    ticket = tls.NewSessionTicket(ticket_lifetime=60, ticket_age_add=1, ticket_nonce=b"n", ticket=b"t")
    tls.push_new_session_ticket(buffer, ticket)
    frame = bytes([QuicFrameType.CRYPTO, 0, len(bytes(buffer))]) + bytes(buffer)

    client.core.receive([(sealed(inbound, frame), server.address)], net.now)
    client.pump()
    assert not dialled.is_closed
    assert dialled._quic.proven_peer == dialled.peer

    server.core.receive([(sealed(dialled, frame), client.address)], net.now)
    server.pump()
    alert = QuicErrorCode.CRYPTO_ERROR + tls.AlertDescription.unexpected_message
    assert inbound._quic.close_event.error_code == alert
    assert client.core.counters.library_errors == server.core.counters.library_errors == 0
