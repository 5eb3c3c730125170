"""A connection to a peer that may not be prompted sends nothing but answers, and loses nothing by that."""

from math import inf

from kits.named_rows import table
from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.connection import ANSWER_S


def connected():
    client, server = (net := QuicNet()).pair()
    server.core._may_prompt = lambda peer, address: False
    return net, client, server, net.connect(client, server)[1]


@table(
    "silent_s, woke_s, may_prompt, leaves",
    {
        "an answer": (ANSWER_S / 2, -inf, False, True),
        "a later packet": (2 * ANSWER_S, -inf, False, False),
        "an answer after a sleep": (ANSWER_S / 2, ANSWER_S / 4, False, False),
        "a later packet for a peer that may be prompted": (2 * ANSWER_S, -inf, True, True),
    },
)
def test_which_packets_leave(silent_s, woke_s, may_prompt, leaves):
    *_, connection = connected()
    flight, heard_at = [(b"packet", connection.address)], connection.heard_at
    permitted = connection.permitted(flight, heard_at + silent_s, heard_at + woke_s, lambda *_: may_prompt)
    assert permitted == (flight if leaves else [])


def test_withheld_data_follows_the_peers_next_packet_and_the_connection_lives_on():
    net, client, server, connection = connected()
    net.run(60)
    heard_at = connection.heard_at
    assert net.run(10, lambda: connection.heard_at > heard_at + 1)
    net.run(1)
    heard_at, before = connection.heard_at, server.bytes_out
    connection.send(stream := connection.open_uni(), data := bytes(50_000), is_end=True)
    server.pump()
    net.run(1)
    assert server.bytes_out == before
    assert net.run(10, lambda: connection.heard_at > heard_at)
    net.run(0.5)
    assert client.data(stream) == data
