"""What a leave finds in the files of a topic that is not joined (docs/reference/topics.md#leaving)."""

import sqlite3
from asyncio import sleep
from contextlib import closing

import pytest
from msgspec.structs import replace

from kits.account_kit import group
from kits.leave_kit import crowd_out, laptops, post, reasons
from kits.move_kit import add, b64
from kits.named_rows import table
from kukuri_sidecar.node.storage.names import DAMAGED_SUFFIX
from kukuri_sidecar.rooms.history.files import file_name as history_name
from kukuri_sidecar.rooms.history.files import old_name
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from kukuri_sidecar.rooms.shared_state.files import file_name as state_name
from sim.town.town import in_town


def history_of(laptop, topic):
    return laptop._profile / history_name(bytes.fromhex(topic), True)


def state_of(laptop, topic):
    return laptop._profile / state_name(bytes.fromhex(topic), "private")


async def put(laptop, topic, text="value"):
    await laptop.call("state.set", topic_id=topic, key=laptop.id, value_b64=b64(text.encode()))


@table(
    "file_of, harm, lost",
    {
        "nothing is stored": (history_of, lambda _: None, []),
        "a history of an old version": (
            history_of,
            lambda path: path.with_name(old_name(path.name)).write_bytes(b"old"),
            ["unsent", "last_reader"],
        ),
        **{
            f"{how} {what}": (file_of, harm, ["unsent", "last_reader"])
            for what, file_of in (("history", history_of), ("state", state_of))
            for how, harm in (
                ("a damaged", lambda path: path.with_name(path.name + DAMAGED_SUFFIX).write_bytes(b"rest")),
                ("an unreadable", lambda path: path.write_bytes(4096 * b"?")),
            )
        },
    },
)
@in_town
async def test_what_cannot_be_read_counts_as_unsent_content(town, file_of, harm, lost):
    (ada,) = await laptops(town, 1)
    topic = await group(ada, "diary")
    await crowd_out(ada, topic)
    harm(file_of(ada, topic))
    assert await reasons(ada, topic) == lost


@in_town
async def test_a_history_is_read_although_its_limits_are_not_known(town):
    (ada,) = await laptops(town, 1)
    topic = await group(ada, "diary")
    await post(ada, topic)
    await crowd_out(ada, topic)
    traces = ada.sidecar.node.topics.traces._traces
    traces[topic] = replace(traces[topic], history=None)
    assert "last_reader" in await reasons(ada, topic)


@in_town
async def test_a_locked_history_of_a_joined_group_counts_too(town):
    (ada,) = await laptops(town, 1)
    topic = await group(ada, "diary")
    await ada.quit()
    with closing(sqlite3.connect(history_of(ada, topic))) as other_program:
        other_program.executescript("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE")
        await ada.start()
        assert await reasons(ada, topic) == ["unsent", "last_reader"]


@in_town
async def test_the_values_of_others_do_not_hide_an_unsent_message(town):
    ada, ben = await laptops(town, 2)
    topic = await group(ada, "club", ben)
    await sleep(2)
    await put(ada, topic)
    await sleep(0.1)
    await ada.quit()
    await post(ben, topic)
    await crowd_out(ben, topic)
    assert await reasons(ben, topic) == ["unsent"]


@pytest.mark.parametrize("has_left", [False, True])
@in_town
async def test_a_message_is_unsent_again_if_the_log_says_that_its_only_holder_has_left(town, has_left):
    ada, ben, cem = await laptops(town, 3)
    topic = await group(ada, "club", ben, cem)
    await sleep(5)
    await ada.quit()
    await post(ben, topic)
    await sleep(10)
    await ben.quit()
    earlier = history_of(ben, topic).read_bytes()
    await ben.start()
    await sleep(5)
    if has_left:
        await cem.call("topic.leave", topic_id=topic)
        await sleep(1)
    await crowd_out(ben, topic)
    history_of(ben, topic).write_bytes(earlier)  # As if the power had failed before its next commit.
    assert await reasons(ben, topic) == has_left * ["unsent"]


@in_town
async def test_the_owners_key_counts_if_it_was_never_exported(town):
    ada, ben = await laptops(town, 2)
    topic = await group(ada, "club", ben)
    await crowd_out(ada, topic)
    assert await reasons(ada, topic) == ["last_admin"]


@in_town
async def test_a_keeper_loses_nothing_even_with_a_damaged_file(town):
    ada, keeper = await laptops(town, 2)
    topic = await group(ada, "club")
    made = await ada.call("topic.invite", topic_id=topic, role="keeper")
    await keeper.call("topic.join", invitation=made["invitation"])
    await keeper.call("group.wait", topic_id=topic)
    await keeper.call("blob.add", data_b64="AAAA")
    await crowd_out(keeper, topic)
    path = history_of(keeper, topic)
    path.with_name(path.name + DAMAGED_SUFFIX).write_bytes(b"rest")
    assert await reasons(keeper, topic) == []


@pytest.mark.parametrize("write", [post, put])
@in_town
async def test_a_write_under_a_former_key_is_our_own(town, write):
    (ada,) = await laptops(town, 1)
    topic = await ada.join(topic="square", history={"forever": True}, state={}, remember=False)
    await write(ada, topic)
    await ada.quit()
    ada._seed = town.rng.randbytes(32)
    await ada.start()
    assert await reasons(ada, topic) == ["unsent"]
    assert not ada.sidecar.node.history.disk.writer.reading  # Windows could not erase an open file.


@pytest.mark.parametrize("name_it", [post, put])
@in_town
async def test_a_file_counts_also_if_the_index_has_not_seen_what_names_it(town, name_it):
    (ada,) = await laptops(town, 1)
    topic = await group(ada, "diary")
    await name_it(ada, topic, await add(ada, topic, b"a picture"))
    await crowd_out(ada, topic)
    await ada.quit()
    for one in ada._profile.glob(INDEX_FILE + "*"):
        one.unlink()
    await ada.start()
    assert "files" in await reasons(ada, topic)
