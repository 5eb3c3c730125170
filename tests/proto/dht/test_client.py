"""The querying side, through the core: lookups, writes, limits, and changes to the routing table."""

from __future__ import annotations

import pytest

from kits.dht_kit import HELLO, OWN, SECRET, Wired, addr, info, key
from kukuri_sidecar.proto.dht.client import MAX_LOOKUPS
from kukuri_sidecar.proto.dht.distance import key_of, node_id_of
from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    Cancel,
    Ending,
    FindNode,
    GetImmutable,
    GetMutable,
    GetPeers,
    ItemFound,
    LookupFinished,
    LookupId,
    PeersFound,
    Policy,
    PutImmutable,
    PutMutable,
    ValueFound,
    WriteOutcome,
    WriteReport,
)
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.bencode import Encoded, encode
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import Target
from kukuri_sidecar.wire.krpc import Error, ErrorCode, Query
from kukuri_sidecar.wire.mutable_item import immutable_target, sign_item

KEY = SECRET.endpoint_id
ITEM = sign_item(SECRET, HELLO, 7)
ID = LookupId(1)
HERE = Target(bytes(20))  # the smaller an id, the nearer


def knowing(count: int, **config: object) -> Wired:
    """Return a core with contacts at distances 1, 2, … from ``HERE``."""
    core = Wired(mode="client", node_id=node_id_of(key("1")), **config).quiet()  # type: ignore[arg-type]
    return core.know(*(info(i) for i in range(1, count + 1)))


def finished(core: Wired, id: LookupId = ID) -> LookupFinished:
    (end,) = [end for end in core.told(LookupFinished) if end.lookup == id]
    return end


def item_fields(item: object = ITEM) -> dict[str, object]:
    assert isinstance(item, type(ITEM))
    return {"value": item.value, "public_key": item.public_key, "seq": item.seq, "signature": item.signature}


def answer_all(core: Wired, *, token: bytes | None = b"tok", **fields: object) -> int:
    """Answer every open query without new nodes until no more are sent; return the number of answers."""
    count = 0
    while asked := core.queries():
        for to, query in asked:
            count += 1
            core.now += 0.001
            node = next(n.info for n in core.engine.table if n.info.addr == to)
            core.reply(to, query, node.node_id, token=token, **fields)
    return count


# --- starting -----------------------------------------------------------------------------------------------


def test_eight_at_once_and_all_are_get_queries() -> None:
    """A lookup starts with eight parallel `get` queries."""
    core = knowing(40)
    core.do(GetMutable(ID, KEY))
    asked = core.queries()
    assert len(asked) == 8
    assert core.notices == []
    assert all(query.args == krpc.Get(ITEM.target, 0) for _, query in asked)
    assert all(
        len(query.tid) == 4 and query.read_only and query.version == krpc.VERSION for _, query in asked
    )
    assert len({query.tid for _, query in asked}) == 8


def test_a_server_does_not_call_itself_read_only() -> None:
    core = Wired(mode="server", node_id=node_id_of(key("1"))).quiet().know(info(1))
    core.do(FindNode(ID, HERE))
    ((_, query),) = core.queries()
    assert not query.read_only


def test_without_anybody_to_ask_it_is_over_at_once() -> None:
    core = knowing(0)
    core.do(GetMutable(ID, KEY))
    report = finished(core).report
    assert (report.ending, report.questions, report.answers, report.closest) == (Ending.NO_NODES, 0, 0, ())
    core.do(PutMutable(ID, ITEM))
    report = finished(core).report
    assert report.write == WriteReport(0, 0, 0, 0, 0)
    assert report.write.outcome is WriteOutcome.FAILED


def test_bootstrap_addresses_help_while_the_table_is_small() -> None:
    core = Wired(mode="client", bootstrap=[addr(900)], node_id=node_id_of(key("1"))).quiet().know(info(1))
    core.do(FindNode(ID, HERE))
    assert {to for to, _ in core.queries()} == {info(1).addr, addr(900)}
    rich = Wired(mode="client", bootstrap=[addr(900)], node_id=node_id_of(key("1"))).quiet()
    rich.know(*(info(i) for i in range(1, 10)))
    rich.do(FindNode(ID, HERE))
    assert addr(900) not in {to for to, _ in rich.queries()}


def test_transactions_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Slow transactions are kept for 3 s. The send limits keep them few, so the test lowers the bound."""
    for limit in (9, 10, 11):
        monkeypatch.setattr("kukuri_sidecar.proto.dht.client.MAX_TRANSACTIONS", limit)
        core = knowing(20)
        core.do(GetPeers(ID, HERE))
        core.run(2.0)
        assert len(core.queries()) == limit
        core.run(2.0)
        assert len(core.queries()) > 0


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_look_ups_are_bounded(over: int) -> None:
    core = knowing(3)
    for i in range(MAX_LOOKUPS + over):
        core.do(GetPeers(LookupId(i), HERE))
    ends = core.told(LookupFinished)
    assert [end.report.ending for end in ends] == [Ending.BUSY] * max(over, 0)
    assert core.core.status(0.0).fill["lookups"][0] == MAX_LOOKUPS + min(over, 0)


def test_an_id_that_runs_cannot_start_again() -> None:
    core = knowing(3)
    core.do(GetPeers(ID, HERE))
    core.do(GetMutable(ID, KEY))
    assert finished(core).report.ending is Ending.BUSY


# --- reading ------------------------------------------------------------------------------------------------


def test_first_ends_with_the_first_genuine_item() -> None:
    core = knowing(20)
    core.do(GetMutable(ID, KEY, policy=Policy.FIRST))
    (to, query), (to2, query2), *_ = core.queries()
    core.now = 0.1
    core.reply(to, query, node_id_of(1), **item_fields() | {"signature": bytes(64)})
    assert core.notices == []
    core.now = 0.2
    core.reply(to2, query2, node_id_of(2), **item_fields())
    assert core.told(ItemFound) == [ItemFound(ID, ITEM, to2)]
    report = finished(core).report
    assert (report.ending, report.first_s, report.took_s, report.first_depth) == (Ending.FIRST, 0.2, 0.2, 0)


def test_every_asks_as_many_as_store_and_tells_what_each_of_them_keeps() -> None:
    core = knowing(20)
    core.do(GetMutable(ID, KEY, policy=Policy.EVERY))
    kept = {info(i).addr: sign_item(SECRET, Encoded(b"i%de" % (i // 2)), 7) for i in range(1, 21)}
    while asked := core.queries():
        for to, query in asked:
            core.now += 0.001
            node = next(contact.info for contact in core.engine.table if contact.info.addr == to)
            core.reply(to, query, node.node_id, **item_fields(kept[to]))
    found = core.told(ItemFound)
    assert sorted(one.item.value for one in found) == sorted({item.value for item in kept.values()})
    assert all(one.item == kept[one.sender] for one in found)
    assert finished(core).report.answers == 20


def test_complete_waits_for_the_closest_and_reports_the_newest_last() -> None:
    core = knowing(8)
    core.do(GetMutable(ID, KEY))
    newer = sign_item(SECRET, Encoded(b"5:newer"), 9)
    asked = core.queries()
    for i, (to, query) in enumerate(asked):
        found = newer if i == 5 else ITEM
        core.reply(
            to,
            query,
            next(c.info.node_id for c in core.engine.table if c.info.addr == to),
            nodes=(),
            **item_fields(found),
        )
    assert [found.item.seq for found in core.told(ItemFound)] == [7, 9]
    report = finished(core).report
    assert (report.ending, report.questions, report.answers) == (Ending.COMPLETE, 8, 8)
    assert len(report.closest) == 8


def test_a_large_item_of_one_of_ours_is_asked_for_twice() -> None:
    """The server is a real core that does not know us."""
    large = sign_item(SECRET, Encoded(encode(bytes(900))), 5)
    server = Wired(mode="server", node_id=node_id_of(1)).quiet()
    server.engine.storage.items.put_mutable(large, None, OWN, 0.0)
    core = knowing(1)
    core.do(GetMutable(ID, KEY))
    for _ in range(2):
        ((to, query),) = core.queries()
        server.receive(addr(77), query)
        (answer,) = server.answers()
        assert isinstance(answer, krpc.Response)
        core.receive(to, answer)
    assert [found.item for found in core.told(ItemFound)] == [large]
    assert finished(core).report.questions == 2


def test_the_nearest_that_sent_an_item_but_no_nodes_is_asked_for_them() -> None:
    """An answer of our servers to an unverified address has no room for both item and nodes.

    Without the second query the lookup would see only the nodes that it started with.
    """
    core = knowing(3)
    core.do(GetMutable(ID, KEY))
    target = key_of(ITEM.target)
    nodes = sorted((info(i) for i in (1, 2, 3)), key=lambda node: key_of(node.node_id) ^ target)
    queries = dict(core.queries())
    for node in nodes[:2]:  # the lookup continues
        core.reply(node.addr, queries[node.addr], node.node_id, **item_fields())
    ((to, query),) = core.queries()
    assert (to, query.args) == (nodes[0].addr, krpc.FindNodeQuery(ITEM.target, krpc.Want.NOTHING))
    core.reply(to, query, nodes[0].node_id, nodes=(info(9),))
    assert [to for to, _ in core.queries()] == [info(9).addr]


def test_peers_stream_and_their_nodes_are_followed() -> None:
    core = knowing(1)
    core.do(GetPeers(ID, HERE))
    ((to, query),) = core.queries()
    core.reply(to, query, node_id_of(1), peers=(addr(50),), nodes=(info(3),))
    assert core.told(PeersFound) == [PeersFound(ID, (addr(50),), to)]
    ((to, query),) = core.queries()
    core.reply(to, query, node_id_of(3), peers=(addr(50), addr(51)))
    assert core.told(PeersFound) == [PeersFound(ID, (addr(51),), to)]
    report = finished(core).report
    assert (report.first_depth, [key_of(n.node_id) for n in report.closest]) == (0, [1, 3])


@pytest.mark.parametrize("known", [0, 3])
def test_one_given_node_is_asked_although_it_is_no_contact_and_nobody_else_is(known: int) -> None:
    core, given = knowing(known), info(50)
    core.do(GetPeers(ID, HERE, only=given))
    ((to, query),) = core.queries()
    assert to == given.addr
    core.reply(to, query, given.node_id, token=b"t", nodes=(info(9),))
    assert core.queries() == []
    assert finished(core).report.answers == 1


@pytest.mark.parametrize("known", [0, 3])
@pytest.mark.parametrize("policy", list(Policy))
def test_an_item_is_asked_of_the_one_given_node_alone(known: int, policy: Policy) -> None:
    core, given = knowing(known), info(50)
    core.do(GetMutable(ID, KEY, policy=policy, only=given))
    ((to, query),) = core.queries()
    assert to == given.addr
    item = {"value": ITEM.value, "seq": ITEM.seq, "public_key": KEY, "signature": ITEM.signature}
    core.reply(to, query, given.node_id, token=b"t", nodes=(info(9),), **item)
    assert core.queries() == []
    assert [one.item for one in core.told(ItemFound)] == [ITEM]
    assert finished(core).report.answers == 1


def test_an_immutable_value_ends_the_look_up() -> None:
    core = knowing(9)
    core.do(GetImmutable(ID, immutable_target(HELLO)))
    to, query = core.queries()[0]
    node = next(c.info.node_id for c in core.engine.table if c.info.addr == to)
    core.reply(to, query, node, value=HELLO)
    assert core.told(ValueFound) == [ValueFound(ID, HELLO, to)]
    assert finished(core).report.ending is Ending.FIRST


def test_cancel_ends_it_and_late_answers_still_teach_the_table() -> None:
    core = knowing(1)
    core.do(GetPeers(ID, HERE))
    ((to, query),) = core.queries()
    core.do(Cancel(ID))
    assert finished(core).report.ending is Ending.CANCELLED
    core.do(Cancel(ID))
    core.now = 5.0
    contact = core.engine.table.find(info(1))
    assert contact is not None
    before = contact.check_at
    core.reply(to, query, node_id_of(1), peers=(addr(50),))
    assert core.notices == []
    assert contact.check_at > before


# --- time ---------------------------------------------------------------------------------------------------


def test_a_slow_node_is_replaced_at_once_and_heard_later() -> None:
    core = knowing(20)
    core.do(GetPeers(ID, HERE))
    first = core.queries()
    core.run(0.4)
    assert len(core.queries()) == 8
    assert core.core.status(core.now).fill["transactions"][0] == 16
    assert core.core.status(core.now).fill["in_flight"][0] == 8
    to, query = first[0]
    core.reply(to, query, node_id_of(1), peers=(addr(50),))
    assert core.told(PeersFound) == [PeersFound(ID, (addr(50),), to)]


def test_when_nobody_answers_it_ends_after_three_seconds_and_blames_few() -> None:
    core = knowing(8)
    core.do(GetPeers(ID, HERE))
    core.run(2.9)
    assert core.told(LookupFinished) == []
    core.run(0.2)
    report = finished(core).report
    assert (report.ending, report.answers, report.questions) == (Ending.NO_NODES, 0, 8)
    assert core.core.status(core.now).counters.timeouts == 8
    assert (
        sum(contact.failures for contact in core.engine.table) == 4
    )  # an unplugged cable must not empty the routing table


def test_the_dead_are_blamed_when_others_answer() -> None:
    core = knowing(8)
    for _ in range(3):
        core.do(GetPeers(ID, HERE))
        asked = core.queries()
        core.run(0.1)
        for to, query in asked:
            if to != info(1).addr:
                node = next(c.info.node_id for c in core.engine.table if c.info.addr == to)
                core.reply(to, query, node)
        core.run(5.0)
    assert core.engine.table.find(info(1)) is None
    assert len(core.engine.table) == 7


def test_after_a_nap_nobody_is_declared_dead() -> None:
    """Our own process was delayed: the answers are still in the socket buffer."""
    core = knowing(3)
    core.do(GetPeers(ID, HERE))
    asked = core.queries()
    core.now = 60.0
    core._take(core.core.on_deadline(core.now))
    assert core.told(LookupFinished) == []
    for to, query in asked:
        node = next(c.info.node_id for c in core.engine.table if c.info.addr == to)
        core.reply(to, query, node)
    assert finished(core).report.answers == 3


# --- writing ------------------------------------------------------------------------------------------------


def test_a_put_goes_to_the_twenty_closest() -> None:
    core = knowing(40)
    core.do(PutMutable(ID, ITEM))
    assert answer_all(core) == 40  # at least 20 queries, and 20 writes
    report = finished(core).report
    assert report.write is not None
    assert (report.write.stored, report.write.outcome) == (20, WriteOutcome.STORED)
    distances = sorted(i ^ key_of(ITEM.target) for i in range(1, 41))
    assert [key_of(n.node_id) ^ key_of(ITEM.target) for n in report.closest] == distances[:20]
    assert core.core.status(core.now).counters.publishes_ok == 1


@pytest.mark.parametrize(("nodes", "copies"), [(1 << 158, 8), (1 << 100, 20)])
def test_an_announce_goes_to_the_eight_closest_and_past_those_that_are_too_close(
    nodes: int, copies: int
) -> None:
    """With 2^100 nodes, ids at distance 8 are implausible, so the announcement goes to all nodes we know."""
    core = knowing(40)
    core.engine._client.size.observe(Target(bytes(20)), [i * (1 << 160) // nodes for i in range(1, 9)])
    core.do(AnnouncePeer(ID, HERE, 4433))
    while True:
        asked = core.queries(krpc.GetPeersQuery)
        if not asked:
            break
        for to, query in asked:
            core.reply(
                to, query, next(c.info.node_id for c in core.engine.table if c.info.addr == to), token=b"t"
            )
    writes = core.queries(krpc.AnnouncePeerQuery)
    assert [query.args for _, query in writes] == [krpc.AnnouncePeerQuery(HERE, 4433, True, b"t")] * copies
    assert {to for to, _ in writes} == {info(i).addr for i in range(1, copies + 1)}


def test_nodes_without_a_token_are_left_out() -> None:
    """libtorrent sends no token when its storage is full."""
    core = knowing(5)
    core.do(PutImmutable(ID, HELLO))
    assert answer_all(core, token=None) == 5
    report = finished(core).report
    assert report.write == WriteReport(0, 0, 0, 0, 0)


def writes_of(core: Wired) -> list[tuple[object, Query]]:
    while asked := core.queries(krpc.Get):
        for to, query in asked:
            node = next(c.info.node_id for c in core.engine.table if c.info.addr == to)
            core.reply(to, query, node, token=b"t", seq=7)
    return list(core.queries(krpc.PutMutableQuery))


@pytest.mark.parametrize(
    ("code", "outcome"),
    [
        (ErrorCode.CAS_MISMATCH, WriteOutcome.CONFLICT),
        (ErrorCode.SEQ_TOO_OLD, WriteOutcome.CONFLICT),  # they store another item with seq 7
        (ErrorCode.INVALID_SIGNATURE, WriteOutcome.FAILED),
    ],
)
def test_refusals_are_reported(code: int, outcome: WriteOutcome) -> None:
    core = knowing(3)
    core.do(PutMutable(ID, ITEM, cas=3))
    for to, query in writes_of(core):
        assert isinstance(query.args, krpc.PutMutableQuery)
        assert query.args.cas == 3
        core.receive(to, Error(query.tid, code, "no"))  # type: ignore[arg-type]
    report = finished(core).report
    assert report.write is not None
    assert report.write.outcome is outcome
    status = core.core.status(core.now)
    assert (status.counters.errors, status.counters.publishes_failed) == (3, 1)


def test_a_lost_write_is_repeated() -> None:
    core = knowing(1)
    core.do(PutMutable(ID, ITEM))
    assert len(writes_of(core)) == 1
    core.run(1.5)
    again = core.queries(krpc.PutMutableQuery)
    assert len(again) == 2
    core.reply(again[-1][0], again[-1][1], node_id_of(1))
    report = finished(core).report
    assert report.write is not None
    assert report.write.stored == 1


def test_a_write_that_nobody_answers_ends_too() -> None:
    core = knowing(1)
    core.do(PutMutable(ID, ITEM))
    writes_of(core)
    core.run(10.0)
    report = finished(core).report
    assert report.write == WriteReport(0, 0, 0, 0, 1)


def test_before_a_write_a_slow_node_is_asked_once_more_and_nobody_waits_for_it() -> None:
    core = knowing(1)
    core.do(PutMutable(ID, ITEM))
    ((to, first),) = core.queries()
    core.run(0.41)
    ((_, second),) = core.queries()
    assert (second.args, second.tid == first.tid) == (first.args, False)
    core.run(0.8)
    assert core.queries() == []
    core.reply(to, second, node_id_of(1), token=b"t")
    core.reply(to, first, node_id_of(1), token=b"t")
    assert len(core.queries(krpc.PutMutableQuery)) == 1
    core = knowing(1)
    core.do(GetMutable(ID, KEY))
    core.queries()
    core.run(1.0)
    assert core.queries() == []  # a lookup that only reads queries another node instead


def test_who_answers_late_but_is_nearer_stores_too() -> None:
    core = knowing(3, item_copies=2, max_copies=2)
    core.do(PutMutable(ID, ITEM))
    by_distance = sorted(range(1, 4), key=lambda i: i ^ key_of(ITEM.target))
    asked = dict(core.queries())
    for i in by_distance[1:]:
        core.reply(info(i).addr, asked[info(i).addr], node_id_of(i), token=b"t")
    core.run(0.45)
    assert len(core.queries(krpc.PutMutableQuery)) >= 2
    core.reply(
        info(by_distance[0]).addr, asked[info(by_distance[0]).addr], node_id_of(by_distance[0]), token=b"t"
    )
    assert [to for to, _ in core.queries(krpc.PutMutableQuery)] == [info(by_distance[0]).addr]


# --- limits -------------------------------------------------------------------------------------------------


def test_no_more_than_64_in_flight_and_the_rest_waits_its_turn() -> None:
    core = knowing(40)
    for i in range(20):
        core.do(GetPeers(LookupId(i), Target(node_id_of(i))))
    assert len(core.queries()) <= 64
    assert core.core.status(0.0).fill["in_flight"][0] == 64
    ends = []
    for _ in range(60):
        core.run(1.0)
        assert core.core.status(core.now).fill["in_flight"][0] <= 64
        ends += core.told(LookupFinished)
    assert len(ends) == 20


def test_five_a_second_to_one_address() -> None:
    core = Wired(mode="client", node_id=node_id_of(key("1")), contacts_per_host=20).quiet()
    host = addr(1).host
    local = [NodeInfo(node_id_of(i), addr(1)._replace(host="10.0.0.1", port=i)) for i in range(1, 13)]
    core.know(*local)
    assert host
    core.do(GetPeers(ID, HERE))
    assert len(core.queries()) == 5
    core.run(0.99)
    assert len(core.queries()) == 0
    core.run(0.02)
    assert len(core.queries()) == 5


def test_the_second_look_up_starts_where_the_first_ended() -> None:
    core = knowing(1)
    core.do(GetPeers(ID, HERE))
    ((to, query),) = core.queries()
    core.reply(to, query, node_id_of(1), nodes=tuple(info(i) for i in range(20, 24)))
    while asked := core.queries():
        for to, query in asked:
            core.reply(to, query, next(info(i).node_id for i in range(20, 24) if info(i).addr == to))
    core.told(LookupFinished)
    for contact in list(core.engine.table):
        for _ in range(3):
            core.engine.table.fail(contact.info, core.now)
    core.now += 5.0
    core.do(GetPeers(ID, HERE))
    assert {to for to, _ in core.queries()} == {info(i).addr for i in (1, 20, 21, 22, 23)}


def test_a_node_with_another_id_than_expected_is_believed() -> None:
    core = knowing(1)
    core.do(GetPeers(ID, HERE))
    ((to, query),) = core.queries()
    core.reply(to, query, node_id_of(9))
    assert [key_of(n.node_id) for n in finished(core).report.closest] == [9]
    assert core.engine.table.find(NodeInfo(node_id_of(9), to)) is not None
