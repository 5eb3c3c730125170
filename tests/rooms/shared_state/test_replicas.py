"""Shared state among simulated members: order, bounds, hostile writers and failing disks."""

import errno
import re
import sqlite3
from contextlib import closing

import anyio
import pytest

from kukuri_sidecar.errors import (
    InvalidParams,
    LimitReached,
    MessageTooLarge,
    ModeMismatch,
    StorageError,
)
from kukuri_sidecar.proto.history import state_exchange
from kukuri_sidecar.proto.history.limits import MEMORY_STATE_BYTES
from kukuri_sidecar.proto.history.state_exchange import MAX_PUSH_BYTES
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.rooms.shared_state import replica
from kukuri_sidecar.rooms.shared_state.files import STATE_STREAM
from kukuri_sidecar.rooms.shared_state.host_calls import AHEAD_MS, HostCall, seal
from kukuri_sidecar.rooms.shared_state.merge import Batch, Opened
from kukuri_sidecar.wire.reconcile import Entries, encode_reconcile
from kukuri_sidecar.wire.state import (
    MAX_KEY_BYTES,
    MAX_VALUES_BYTES,
    encode_write,
    last_stamp,
    parse_write,
    seal_write,
)
from sim.devices import KEEPER, KEYS, Device, b64

pytestmark = pytest.mark.anyio


async def device(village, *others, folder=None, keys=None, number=None, max_bytes=0):
    one = await Device(await village.member(number, folder), keys).enter(*others, max_bytes=max_bytes)
    await anyio.sleep(2 if others else 0)
    return one


def forge(author, changes, stamp=None):
    member = author.member
    stamp = stamp or member.wall_ms()
    return seal_write(author.replica.topic.access, member.secret, changes, stamp, member.rng.getrandbits)


async def push(sender, receiver, content):
    body = encode_reconcile(Entries(sender.topic_id, 0, True, b"", (content,)))
    sender.member.history.sender.send(receiver.member.id, body, STATE_STREAM)
    await anyio.sleep(0.5)


async def test_a_new_device_fetches_the_entries_and_not_their_past(village):
    ada = await device(village, keys=KEYS)
    for tick in range(300):
        await ada.set({f"item/{tick % 20}": b"%d" % tick})
    keeper = await device(village, ada, keys=KEEPER)
    await ada.member.kill()
    new = await device(village, keeper, keys=KEYS)
    assert await new.map() == {f"item/{tick % 20}": b"%d" % tick for tick in range(280, 300)}
    assert (ada.served, keeper.served, keeper.changes, new.synced) == (20, 20, [], [(True, False)])
    with pytest.raises(ModeMismatch, match="keeper"):
        await keeper.map()


async def test_writes_pass_along_a_chain_and_then_all_fall_silent(village):
    members = [await village.member() for _ in range(4)]
    village.net.apart |= {frozenset((a.id, b.id)) for at, a in enumerate(members) for b in members[at + 2 :]}
    chain = [await Device(members[0]).enter()]
    for member in members[1:]:
        chain.append(await Device(member).enter(chain[-1]))
    await anyio.sleep(5)
    await chain[0].set({"a": b"1", "b": b"2"})
    await anyio.sleep(0.3)
    assert [len(event.entries) for event in chain[-1].changes] == [2]
    await anyio.sleep(400)
    frames = [len(member.state_frames) for member in members]
    await anyio.sleep(700)
    assert [len(member.state_frames) for member in members] == frames
    assert [one.served for one in chain] == [1, 1, 1, 0]


async def test_writes_that_have_gathered_for_a_commit_do_not_wait_again(village, tmp_path, monkeypatch):
    ada = await device(village, folder=tmp_path)
    await device(village, ada)
    monkeypatch.setattr(state_exchange, "BEAT_S", 60)  # only for pushes
    for key in "ab":
        await ada.set({key: b""})
        await anyio.sleep(0.1)
    assert ada.served == 1
    for call in [ada.replica.write({key: b""}) for key in (b"c", b"d", b"e")]:
        await call.wait()
    await anyio.sleep(0.1)
    assert ada.served == 5


async def test_a_neighbour_that_is_far_behind_fetches_instead(village):
    ada = await device(village)
    ben = await device(village, ada)
    for number in range(3 * MAX_PUSH_BYTES // MAX_VALUES_BYTES):
        await ada.set({str(number % 6): bytes([number]) * MAX_VALUES_BYTES})
    await anyio.sleep(5)
    assert await ben.map() == await ada.map()
    assert ada.served < 12, "replaced values are left out"


async def test_a_slow_host_holds_up_the_changes_and_loses_none(village):
    ada = await device(village)
    ben = await device(village, ada)
    ben.member.states._context.host.takes_changes = lambda _: False
    for number in range(12):
        await ada.set({str(number): bytes(100_000)})
        await anyio.sleep(0.3)
    assert not ben.changes
    ben.member.states._context.host.takes_changes = lambda _: True
    await anyio.sleep(5)
    assert sum(len(event.entries) for event in ben.changes) == 12


async def test_the_last_stamp_locks_no_key(village):
    ada = await device(village)
    eve = await device(village, ada)
    await push(eve, ada, forge(eve, {b"beyond": b"x"}, (1 << 48) - 1))
    await push(eve, ada, forge(eve, {b"door": b"locked"}, last_stamp(eve.member.wall_ms())))
    assert await ada.map() == {"door": b"locked"}
    await ada.set({"door": b"open"})
    assert await (await device(village, ada)).map() == await eve.map() == {"door": b"open"}


async def test_a_member_cannot_replace_anothers_own_key_even_at_a_keeper(village):
    keeper = await device(village, keys=KEEPER)
    ada, eve = [await device(village, keeper, keys=KEYS) for _ in range(2)]
    await ada.set({ada.mine + "name": b"Ada"})
    await anyio.sleep(1)
    await ada.member.kill()
    for value in (b"not Ada", None):
        await push(eve, keeper, forge(eve, {ada.mine.encode() + b"name": value}))
    await eve.member.kill()
    assert await (await device(village, keeper, keys=KEYS)).map() == {ada.mine + "name": b"Ada"}


async def test_a_neighbour_cannot_pass_on_half_a_write_or_a_forged_one(village):
    ada = await device(village)
    eve = await device(village, ada)
    faults = []
    ada.member.peers.reputation.report = lambda _, fault: faults.append(fault)
    whole = parse_write(content := forge(eve, {b"from": b"-5", b"to": b"+5"}))
    await push(eve, ada, encode_write(whole.sealed, [whole.items[0]._replace(body=b""), whole.items[1]]))
    assert (await ada.map(), faults) == ({}, [])
    await push(eve, ada, content.replace(b"+5", b"+9"))
    assert (await ada.map(), faults) == ({}, [Fault.FALSE_HISTORY])
    await push(eve, ada, content)
    assert await ada.map() == {"from": b"-5", "to": b"+5"}


@pytest.mark.parametrize("case", ["honest", "forged", "slow host"])
async def test_the_queued_writes_of_a_neighbour_that_goes_pass_the_usual_checks(village, monkeypatch, case):
    ada = await device(village)
    eve = await device(village, ada)
    monkeypatch.setattr("kukuri_sidecar.rooms.replication.inbox.PAUSE_S", 60)
    await push(eve, ada, forge(eve, {b"key": b"first"}))
    ada.member.states._context.host.takes_changes = lambda _: case != "slow host"
    last = forge(eve, {b"key": b"the last"})
    for _ in range(12):
        await push(eve, ada, last.replace(b"the last", b"a forged") if case == "forged" else last)
    assert await ada.map() == {"key": b"first"}
    eve.member.peers.links.get(ada.member.id).connection.close(0, "")
    await anyio.sleep(1)
    assert await ada.map() == {"key": b"the last" if case == "honest" else b"first"}
    assert (eve.member.id in ada.member.peers.reputation.refused()[0]) == (case == "forged")


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_at_the_bound_the_writer_gets_an_error(village, over):
    ada = await device(village, max_bytes=1_000)
    value = bytes(1_000 - len(forge(ada, {b"a": bytes(500)})) + 500 + over)
    if over > 0:
        with pytest.raises(LimitReached, match=r"state\.max_bytes"):
            await ada.set({"a": value})
    else:
        await ada.set({"a": value})
        await ada.set({"a": value[:-1] + b"x"})
    assert (len(await ada.map()), ada.member.states.is_nearly_full) == (over <= 0, over <= 0)


async def test_a_full_member_says_so_keeps_what_it_has_and_catches_up_with_room(village):
    ada = await device(village, max_bytes=4_000)
    await ada.set({"old": b"precious", "tiny": b"x"})
    eve = await device(village, ada)
    for number in range(10):
        await eve.set({f"junk/{number}": bytes(1_000)})
    await anyio.sleep(1)
    assert list(await ada.map()) == ["junk/0", "junk/1", "junk/2", "old", "tiny"]
    assert ((await ada.call("state.list"))["full"], ada.synced[-1]) == (True, (False, True))
    await ada.enter(max_bytes=1)
    await ada.set({"tiny": None})
    assert len(await ada.map()) == 4, "a lower limit deletes nothing, and lets a value leave"
    await ada.enter(max_bytes=100_000)
    await anyio.sleep(3)
    assert (await ada.map(), ada.synced[-1]) == (await eve.map(), (True, False))


async def test_without_a_profile_the_limit_is_lower(village, tmp_path):
    limits = [(await device(village, folder=folder)).replica.limit_bytes for folder in (None, tmp_path)]
    assert limits == [MEMORY_STATE_BYTES, 256 << 20]


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_the_bounds_of_keys_and_values(village, over):
    ada = await device(village)
    ben = await device(village, ada)
    for error, changes in (
        (InvalidParams, {"é" * 500 + "k" * (MAX_KEY_BYTES - 1_000 + over): b""}),
        (InvalidParams, {str(at): b"" for at in range(256 + over)}),
        (MessageTooLarge, {"a": bytes(MAX_VALUES_BYTES + over)}),
        (MessageTooLarge, {"a": bytes(MAX_VALUES_BYTES - 1), "b": bytes(1 + over)}),
        (MessageTooLarge, {"k": b"", **{f"{at:{1024 if at else 1023 + over}}": b"" for at in range(64)}}),
    ):
        if over > 0:
            with pytest.raises(error):
                await ada.set(changes)
        else:
            await ada.set(changes)
    await anyio.sleep(3)
    assert await ben.map() == await ada.map()
    assert bool(await ada.map()) == (over <= 0)


@pytest.mark.parametrize(
    "params",
    [{"key": "a"}, {"key": "", "value_b64": ""}, {"key": "a\0", "value_b64": ""}, {"entries": []}, {}],
)
async def test_an_unclear_write_is_refused(village, params):
    with pytest.raises(InvalidParams):
        await (await device(village)).call("state.set", **params)


async def test_pages_go_either_way_and_a_prefix_is_only_text(village):
    ada = await device(village)
    keys = ["a", "a%", "a/1", "a/2", "a/é", "a/\uffff", "a/😀", "a0", "b"]
    await ada.set(dict.fromkeys(keys, bytes(20_000)))
    for limit in (1, 2, 1_000):
        assert list(await ada.map(limit=limit)) == keys
        assert list(await ada.map(limit=limit, prefix="a/", reverse=True)) == keys[2:7][::-1]
    await ada.set({"a": None})
    assert list(await ada.map(prefix="a")) == keys[1:-1]
    for key in "xyz":
        await ada.set({key: bytes(MAX_VALUES_BYTES)})
    assert (await ada.call("state.list", after="b"))["next"] == "x"
    assert await ada.call("state.get", key="a") == {
        "key": "a",
        "value_b64": None,
        "author": None,
        "time_ms": None,
        "person": None,
    }


async def test_writes_wait_in_order_for_a_slow_disk_up_to_a_bound(village, tmp_path, monkeypatch):
    ada = await device(village, folder=tmp_path)
    monkeypatch.setattr(replica, "MAX_WAITING_BYTES", 3 * (2 + replica.ENTRY_BYTES))
    await anyio.sleep(5)
    ada.member.job_s = 1
    waiting = [ada.replica.write({b"a": b"%d" % number}) for number in range(3)]
    with pytest.raises(LimitReached):
        await ada.set({"a": b"3"})
    assert await ada.map() == {"a": b"2"}
    assert [entry.value_b64 for event in ada.changes for entry in event.entries] == [b"0", b"1", b"2"]
    assert len({one.result().stamp for one in waiting}) == 3


async def test_in_a_burst_each_write_has_its_own_outcome(village):
    ada = await device(village, max_bytes=1_000)
    ben = await device(village, ada)
    first, *rest = [
        ada.replica.write({key: bytes(size)}) for key, size in ((b"a", 1), (b"b", 2_000), (b"c", 1))
    ]
    await rest[1].wait()
    with pytest.raises(LimitReached):
        rest[0].result()
    assert (first.result().version, rest[1].result().version) == (1, 2)
    await anyio.sleep(1)
    assert list(await ben.map()) == ["a", "c"]


async def test_a_locked_file_refuses_writes_and_then_catches_up(village, tmp_path):
    ada = await device(village, folder=tmp_path)
    ben = await device(village, ada)
    with closing(sqlite3.connect(next(tmp_path.glob("state-*.sqlite")))) as other:
        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(StorageError, match="locked"):
            await ada.set({"a": b"lost"})
        await ben.set({"b": b"waits"})
        await anyio.sleep(3)
        assert (await ada.map(), ada.synced[-1]) == ({}, (False, False))
    await anyio.sleep(5)
    assert (await ada.map(), ada.synced[-1]) == ({"b": b"waits"}, (True, False))


@pytest.mark.parametrize("damage", ["value", "key", "header"])
async def test_a_damaged_file_keeps_its_intact_entries_and_heals(village, tmp_path, damage):
    ada = await device(village, folder=tmp_path, number=7)
    ben = await device(village, ada)
    await ada.set({"shared key": b"shared value"})
    await anyio.sleep(2)
    village.net.partition([ada.member.endpoint], [ben.member.endpoint])
    await ada.set({"only here": b"x"})
    await ada.replica.flush()
    await ada.member.kill()
    village.net.heal()
    (file,) = tmp_path.glob("state-*")
    old = {"value": b"shared value", "key": b"shared key", "header": b"SQLite format"}[damage]
    file.write_bytes(file.read_bytes().replace(old, old.upper(), -1 if damage == "key" else 1))
    ada = await device(village, ben, folder=tmp_path, number=7)
    if damage != "header":
        with pytest.raises(StorageError, match="repaired"):
            await ada.map()
    await anyio.sleep(6)
    kept = {} if damage == "header" else {"only here": b"x"}
    assert await ada.map() == await ben.map() == {"shared key": b"shared value", **kept}
    assert len(ada.member.states.warnings) == 1
    assert all(
        path.name.startswith(file.name) and "damaged" not in path.name for path in tmp_path.glob("state-*")
    )
    assert damage == "header" or ada.changes[0].version == 2, "a jump tells the host to list again"


@pytest.mark.parametrize("is_disk_full", [False, True])
async def test_a_call_during_the_commit_of_a_repair_is_answered(village, tmp_path, is_disk_full):
    """No neighbour stirs the replica."""
    ada = await device(village, folder=tmp_path, number=7)
    await ada.set({"intact": b"x"})
    store, calls = ada.replica.store, []
    merge = store.merge

    def merge_and_write(*arguments):
        merge(*arguments)
        assert store.database.is_committing
        calls.append(ada.replica.write({b"meanwhile": b"y"}))
        del store.merge

    def refuse(_):
        raise OSError(errno.ENOSPC, "full")

    store.merge = merge_and_write
    if is_disk_full:
        store.database.file.transact = refuse
    store.database.fail(sqlite3.DatabaseError("torn"))
    await anyio.sleep(3)
    assert [call.has_ended for call in calls] == [True]
    if is_disk_full:
        with pytest.raises(StorageError):
            calls[0].result()
        del store.database.file.transact
        await anyio.sleep(3)
    assert (await ada.map())["intact"] == b"x"


async def test_a_keeper_that_becomes_a_member_reads_what_it_has_kept(village, tmp_path):
    ada = await device(village, keys=KEYS)
    keeper = await device(village, ada, keys=KEEPER, folder=tmp_path)
    await ada.call("state.set", key="a", value_b64=b64(b"1"))
    await anyio.sleep(1)
    await keeper.member.kill()
    member = await device(village, keys=KEYS, folder=tmp_path)
    assert await member.map() == {"a": b"1"}
    await member.member.topics.leave(member.topic_id)
    assert not list(tmp_path.glob("state-*"))


@pytest.mark.long
async def test_of_thousands_of_replaced_values_none_stays_in_the_file(village, tmp_path, rng):
    """SQLite moves rows between pages, and could leave their old copies behind."""
    ada, keys = await device(village, folder=tmp_path), []
    for number in range(3_000):
        keys += (fresh := [f"<key {rng.getrandbits(40):x}>" for _ in range(rng.choice([1, 1, 4]))])
        gone = [keys.pop(rng.randrange(len(keys))) for _ in range(min(len(keys), rng.choice([0, 1, 2, 4])))]
        values = {key: key.replace("key", "value").encode() * rng.choice([1, 5, 40]) for key in fresh}
        await ada.set(values | dict.fromkeys(gone))
        await anyio.sleep(3 if number % 1_000 == 999 else 0)
    with closing(sqlite3.connect(next(tmp_path.glob("state-*.sqlite")))) as sql:
        assert sql.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    files = b"".join(path.read_bytes() for path in tmp_path.glob("state-*"))
    found = {name.decode() for name in re.findall(rb"<(?:key|value) ([0-9a-f]+)>", files)}
    assert found == {key[5:-1] for key in keys}


async def test_deletions_that_are_padded_with_stale_keys_do_not_grow_a_full_state_far(village):
    ada = await device(village, max_bytes=20_000)
    padding, values = [b"p%d" % at for at in range(255)], [b"v%d" % at for at in range(100)]
    writes = [forge(ada, dict.fromkeys(padding), 9), forge(ada, dict.fromkeys(values, b""), 1)]
    writes += [forge(ada, dict.fromkeys([key, *padding]), 2) for key in values[1:]]
    store = ada.replica.store
    store.merge([Batch([Opened.of(ada.replica.topic.access, one) for one in writes], 20_000)], lambda _: None)
    assert 20_000 < store.size_bytes <= 40_000
    await ada.set({"v0": None})
    assert "v0" not in await ada.map()


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_a_batch_names_the_key_that_stamps_it_ahead(village, over):
    ada = await device(village)
    ada.member.context.wall_ms = lambda: 1_000 + AHEAD_MS - 1 + over
    await ada.set({"count": b"1"})
    ada.member.context.wall_ms = lambda: 1_000
    result = await ada.set({"item": b"milk", "count": b"2"})
    assert ("'count'" in result.get("note", "")) == (over > 0)
    assert "note" not in await ada.set({"count": b"3"})


@pytest.mark.parametrize("value", [None, bytes(300)], ids=["marks", "values"])
async def test_a_full_state_advises_deleting_only_if_that_helps(village, value):
    ada = await device(village, max_bytes=2_000)
    with pytest.raises(LimitReached, match="max_bytes") as caught:
        [await ada.set({f"key {number}": value}) for number in range(50)]
    assert ("delete entries" in caught.value.message) == bool(value)


async def test_a_read_shows_no_commit_whose_event_is_still_to_come(village, tmp_path):
    ada = await device(village, folder=tmp_path)
    ben = await device(village, ada)
    ada.member.job_s = 0.3
    await ben.set({"a": b"1"})
    seen = set()
    for _ in range(40):
        page = await ada.call("state.list")
        seen.add((page["version"], len(page["entries"])))
        await anyio.sleep(0.1)
    assert seen == {(0, 0), (1, 1)}


async def test_writes_of_one_commit_win_in_their_order_by_any_shared_key(village):
    ada = await device(village)
    calls = [HostCall(dict.fromkeys(keys.split(), b"")) for keys in (b"a b", b"c b", b"c", b"c")]
    writes = seal(ada.replica.topic, ada.member.id, ada.replica.store, calls)
    stamps = [one.write.envelope.ts_ms for one in writes]
    assert stamps == sorted(set(stamps))
