from __future__ import annotations

from random import Random

import pytest

from kukuri_sidecar.proto.relay import server
from kukuri_sidecar.proto.relay.server import Close, RelayTable, SendToClient
from kukuri_sidecar.wire import relay_frames as wire
from kukuri_sidecar.wire.keys import SecretKey

ONE, TWO, THREE = (SecretKey(bytes([n]) * 32) for n in (1, 2, 3))
ID_ONE, ID_TWO = ONE.endpoint_id, TWO.endpoint_id


@pytest.fixture
def table(rng: Random) -> RelayTable:
    return RelayTable(rng, max_clients=3)


def join(table: RelayTable, connection: str, secret: SecretKey) -> list:
    """Let a connection prove its id; return the effects."""
    [greeting] = table.opened(connection)
    return table.receive(connection, wire.answer(greeting.message[1:], secret))


def test_datagrams_go_to_whom_they_are_for(table: RelayTable) -> None:
    assert join(table, "a", ONE) == [SendToClient("a", wire.CONFIRMED_FRAME)]
    join(table, "b", TWO)
    sent = wire.encode_datagram(ID_TWO, b"hi")
    assert table.receive("a", sent) == [SendToClient("b", wire.forwarded(sent, ID_ONE), is_datagram=True)]
    assert table.receive("a", wire.encode_datagram(THREE.endpoint_id, b"hi")) == []
    assert (table.forwarded, table.undeliverable) == (1, 1)


def test_nobody_speaks_for_another(table: RelayTable) -> None:
    table.opened("thief")
    effects = table.receive("thief", wire.answer(bytes(16), ONE))
    assert effects == [SendToClient("thief", wire.encode_denied("signature invalid")), Close("thief")]
    assert not table.is_served("thief")
    table.opened("eager")
    assert table.receive("eager", wire.encode_datagram(ID_ONE, b"before the proof"))[-1] == Close("eager")


def test_the_newest_connection_of_an_id_is_served(table: RelayTable) -> None:
    join(table, "old", ONE)
    told = SendToClient("old", wire.encode_status(wire.Status.SAME_ID_ELSEWHERE))
    assert join(table, "new", ONE) == [SendToClient("new", wire.CONFIRMED_FRAME), told]
    join(table, "b", TWO)
    assert table.receive("b", wire.encode_datagram(ID_ONE, b""))[0] != Close("b")
    [reached] = table.receive("b", wire.encode_datagram(ID_ONE, b"x"))
    assert reached.to == "new"
    assert table.closed("new") == [SendToClient("old", wire.encode_status(wire.Status.HEALTHY))]
    [reached] = table.receive("b", wire.encode_datagram(ID_ONE, b"x"))
    assert reached.to == "old"


def test_partners_hear_that_somebody_left(table: RelayTable) -> None:
    join(table, "a", ONE)
    join(table, "b", TWO)
    join(table, "c", THREE)
    table.receive("a", wire.encode_datagram(ID_TWO, b"x"))
    assert table.closed("a") == [SendToClient("b", wire.encode_gone(ID_ONE))]
    assert table.closed("a") == []


def test_a_full_relay_says_so(table: RelayTable) -> None:
    for name in ("a", "b", "c"):
        assert len(table.opened(name)) == 1
    assert table.opened("d") == [SendToClient("d", wire.encode_denied("the relay is full")), Close("d")]
    table.closed("a")
    assert len(table.opened("d")) == 1


@pytest.mark.parametrize("frame", [b"", b"\x04", b"\x05" + bytes(34), b"\x63", b"\x09short"])
def test_whoever_breaks_the_rules_leaves(table: RelayTable, frame: bytes) -> None:
    join(table, "a", ONE)
    assert table.receive("a", frame) == [Close("a")]


@pytest.mark.parametrize("size", [wire.MAX_FRAME_BYTES - 1, wire.MAX_FRAME_BYTES, wire.MAX_FRAME_BYTES + 1])
def test_frame_limit(table: RelayTable, size: int) -> None:
    join(table, "a", ONE)
    join(table, "b", TWO)
    effects = table.receive("a", wire.encode_datagram(ID_TWO, bytes(size - 34)))
    assert (effects == [Close("a")]) is (size > wire.MAX_FRAME_BYTES)


def test_partners_are_bounded(table: RelayTable, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "MAX_PARTNERS", 1)
    for name, secret in (("a", ONE), ("b", TWO), ("c", THREE)):
        join(table, name, secret)
    for secret in (TWO, THREE):
        table.receive("a", wire.encode_datagram(secret.endpoint_id, b"x"))
    assert table.closed("a") == [SendToClient("c", wire.encode_gone(ID_ONE))]


@pytest.mark.parametrize("order", ["abc", "acb", "bac", "bca", "cab", "cba"])
def test_the_newest_is_served_whichever_closes(rng: Random, order: str) -> None:
    table = RelayTable(rng, max_clients=4)
    join(table, "sender", TWO)
    for name in "abc":
        join(table, name, ONE)
    for count, name in enumerate(order, 1):
        table.closed(name)
        reached = table.receive("sender", wire.encode_datagram(ID_ONE, b"x"))
        assert [one.to for one in reached] == sorted(order[count:])[-1:]
