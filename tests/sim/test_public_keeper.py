"""A keeper of a topic that it knows only by name, and its files of authors."""

from asyncio import sleep

import pytest

from e2e import groups
from e2e.kept_files import share
from kits.named_rows import table
from kits.public_kit import FOREVER, author, count, posts, put_history
from kukuri_sidecar.node.peers.authors import MAX_REFUSED
from kukuri_sidecar.node.topics.traces import Trace
from kukuri_sidecar.proto.history.limits import DEFAULT_LIMITS, STATE_BYTES, HistoryLimits
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.keeper_authors import GivenAuthors
from kukuri_sidecar.wire.hashes import derive_topic_id
from sim.town.host import node
from sim.town.keeper import keeper
from sim.town.town import in_town

NAME = "garden"
TOPIC = derive_topic_id(NAME, "blake3").hex()
ROOM = FOREVER | {"max_message_bytes": 256 << 10, "state": {}}


@in_town
async def test_a_later_reader_gets_a_long_post_and_its_authors_name(town):
    text = ("あ" * 1_400).encode()
    async with keeper(town, town.new_folder(), topics=[NAME]) as served:
        async with node(town) as ada, node(town) as modest:
            await ada.join(TOPIC, served.address, **ROOM)
            await groups.say(ada, TOPIC, text)
            await groups.put(ada, TOPIC, **{(name := f"~{ada.endpoint_id}/name"): b"Ada"})
            await sleep(5)
            await ada.call("topic.leave", topic_id=TOPIC)
            await modest.join(TOPIC, served.address, mode="signed", history={})
            await sleep(30)
            assert [one for one in modest.events if one["type"] == "topic.mismatch"] == []
        town.skip_days(400)
        async with node(town) as ben:
            await ben.join(TOPIC, served.address, **ROOM)
            await groups.reads(ben, TOPIC, text)
            await groups.shows(ben, TOPIC, **{name: b"Ada"})


@pytest.mark.parametrize(
    ("starts", "limits", "state_bytes"),
    [
        (["0.10.0", {}], HistoryLimits.forever(), STATE_BYTES),
        ([{"hours": 24}, {}], DEFAULT_LIMITS, STATE_BYTES),
        ([{"max_messages": 50}, {}], DEFAULT_LIMITS, STATE_BYTES),
        ([{"max_bytes": 1 << 20}], HistoryLimits.forever(1 << 20), 1 << 20),
        ([{}, {"hours": 1}], HistoryLimits.forever(), STATE_BYTES),
        ([{}, {"max_bytes": 1 << 20}], HistoryLimits.forever(), STATE_BYTES),
        ([{}, {"hours": 1, "lower": {"hours": 1}}], HistoryLimits(1, 10_000, 64 << 20), STATE_BYTES),
    ],
)
@in_town
async def test_it_keeps_for_ever_unless_told_otherwise_and_lowers_nothing_unconfirmed(
    town, starts, limits, state_bytes
):
    folder = town.new_folder()
    for options in starts:
        if options == "0.10.0":
            async with node(town, data_dir=folder) as old:
                await old.join(TOPIC, mode="signed", history={})
            continue
        async with keeper(town, folder, topics=[NAME], **options) as served:
            found: Trace = served.laptop.sidecar.node.topics.traces.of(bytes.fromhex(TOPIC))
    assert (found.history, found.state_bytes) == (limits, state_bytes)


@in_town
async def test_an_invitation_beside_the_name_sets_the_size_of_messages(town):
    async with node(town) as ada:
        await ada.call("topic.join", topic=NAME, mode="signed", history={})
        line = await groups.invite(ada, TOPIC, role="keeper")
        async with keeper(town, town.new_folder(), line, topics=[NAME]) as served:
            assert (served.topic_ids, served.said) == ([TOPIC], "")


@in_town
async def test_a_file_that_the_full_keeper_has_dropped_is_unsent_again(town):
    folder, files, unsent = town.new_folder(), [], []
    async with keeper(town, folder, topics=[NAME], files_bytes=70_000) as served, node(town) as ada:
        await ada.join(TOPIC, served.address, **ROOM)
        for _ in range(3):
            files.append(await share(ada, TOPIC, town.rng.randbytes(30_000)))
            await sleep(30)
            result = await ada.call("topic.sync", topic_id=TOPIC, timeout_ms=0)
            unsent.append([one["hash"] for one in result["unsent_files"]])
    assert unsent == [[], [], [files[0]["hash"]]]


@in_town
async def test_the_file_of_refused_authors_applies_without_a_restart(town):
    folder, file = town.new_folder(), town.new_folder() / "refused"
    put_history(folder, posts(1, 5, topic=TOPIC) + posts(2, 7, topic=TOPIC) + posts(3, 1, topic=TOPIC), TOPIC)
    file.write_bytes(f"\ufeff# spam\r\n  {author(1).upper()}  # watches\r\n\r\n".encode())
    async with keeper(town, folder, topics=[NAME], refuse=file) as served, node(town) as ada:
        await ada.join(TOPIC, served.address, **ROOM)
        await groups.synced(ada, TOPIC)
        assert await count(ada, topic=TOPIC) == 8

        async def holds_after(text):
            file.unlink() if text is None else file.write_text(text)
            await sleep(10)
            return len(served.laptop.sidecar.node.history.open[bytes.fromhex(TOPIC)].store)

        assert await holds_after(f"{author(1)}\n{author(2)}\n") == 1
        assert await holds_after(f"{author(3)}\n{author(2)[:-1]}\n") == 0
        assert "--refuse, line 2: one author's id" in served.said
        assert await holds_after(None) == 0
        assert await holds_after("") == 8
        assert served.said.count("no id is dropped until that is mended") == 2


def lines(*ones):
    return b"\n".join(one if isinstance(one, bytes) else author(one).encode() for one in ones)


@pytest.mark.parametrize(("option", "listed"), [("refuse", "refused"), ("favour", "favoured")])
@table(
    "content, wanted, cause",
    {
        "a line that is no id": (lines(b"spammer", 2), [1, 2], "line 1"),
        "a comment that is not UTF-8": (lines(b"# caf\xe9", 2), [1, 2], "not UTF-8"),
        "zero bytes, as after a crash": (lines(bytes(9), 2), [1, 2], "not UTF-8"),
        "one id too many": (lines(*range(2, MAX_REFUSED + 3)), range(1, MAX_REFUSED + 1), "at most"),
        "no file": (None, [1], "gone"),
    },
)
@in_town
async def test_an_unusable_file_adds_ids_drops_none_and_is_a_problem(
    town, option, listed, content, wanted, cause
):
    (file := town.new_folder() / "list").write_bytes(lines(1))
    async with keeper(town, town.new_folder(), topics=[NAME], **{option: file}) as served:

        async def after(content):
            file.unlink() if content is None else file.write_bytes(content)
            await sleep(3)
            ids = getattr(served.laptop.sidecar.node.peers.authors.rules, listed)
            return {one.hex() for one in ids}, served.authors.problems()

        ids, problems = await after(content)
        assert (ids, list(problems)) == (set(map(author, wanted)), [option])
        assert cause in problems[option]
        assert problems[option] in served.said
        assert await after(lines(3)) == ({author(3)}, {})


def test_a_file_of_authors_is_bounded_and_must_exist(tmp_path):
    ids = [author(one) for one in range(MAX_REFUSED + 1)]
    (file := tmp_path / "list").write_text("\n".join(ids[1:] + ids[1:2]))
    GivenAuthors(None, str(file))
    file.write_text("\n".join(ids))
    with pytest.raises(UnusableInput, match="--favour: 2049 authors, but at most 2048"):
        GivenAuthors(None, str(file))
    with pytest.raises(UnusableInput, match="--refuse: No such file"):
        GivenAuthors(str(tmp_path / "missing"), None)
