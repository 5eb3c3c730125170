"""Old messages are taken a page at a time, and committed by size unless the host has had their events."""

from pathlib import Path
from unittest.mock import patch

import anyio
import pytest

from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.proto.delivery.clocks import MAX_AHEAD_MS
from kukuri_sidecar.rooms.history.topic_history import FETCHED_SAVE_S, SAVE_S
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from kukuri_sidecar.wire.keys import SecretKey
from sim.keepers import Village
from sim.nodes import TOPIC

pytestmark = pytest.mark.anyio

AUTHOR, STEP_S = SecretKey(b"a" * 32), 0.002


@pytest.mark.parametrize("is_subscribed", [False, True])
async def test_only_pages_without_events_wait_for_a_larger_commit(
    village: Village, tmp_path: Path, is_subscribed: bool
) -> None:
    old, new = await village.member(), await village.member(folder=tmp_path)
    await old.enter()
    said = [bytes([number]) * 3_000 for number in range(50)]
    for seq, payload in enumerate(said, 1):
        content = seal(AUTHOR, TOPIC, payload, ts_ms=old.context.wall_ms(), session=1, seq=seq)
        old.history.of(TOPIC).record(content, parse_envelope(content))
    village.skip(hours=1)
    new.topics._context.host.hears_messages = lambda _: is_subscribed
    await new.enter(old)
    history = new.history.of(TOPIC)
    with patch.object(Delivery, "deliver_late", side_effect=AssertionError), anyio.fail_after(30):
        while not history.store.unsaved:  # noqa: ASYNC110 - the clock is virtual
            await anyio.sleep(STEP_S)
        with patch.object(old.history.sender, "has_room", return_value=False):
            await anyio.sleep(SAVE_S + STEP_S)
            assert bool(history.store.totals.count) == is_subscribed
            await anyio.sleep(FETCHED_SAVE_S - SAVE_S)
            assert 0 < history.store.totals.count < len(said)
        await history.catch_up.changed()
    assert history.store.totals.count == history.topic.traffic.messages_in == len(said)
    assert new.received == (said[::-1] if is_subscribed else [])
    assert all(one.late for one in new.messages)


async def test_one_message_that_delivery_must_see_keeps_its_page_from_the_short_way(village: Village) -> None:
    member = await village.member()
    await member.enter()
    delivery, now = member.history.of(TOPIC).topic.part(Delivery), anyio.current_time()
    edge_ms = member.context.wall_ms() - MAX_AHEAD_MS

    def message(seq, ts_ms=edge_ms, author=AUTHOR):
        content = seal(author, TOPIC, b"", ts_ms=ts_ms, session=1, seq=seq)
        return parse_envelope(content), content

    def is_past(*arguments):
        return delivery.are_past([message(1)[0], message(*arguments)[0]], now)

    assert [is_past(2, edge_ms + step) for step in (-1, 0, 1)] == [True, True, False]
    assert not is_past(2, edge_ms, member.context.secret)
    delivery.driver.core.state.log.session(TOPIC, message(1)[0].session_key).next = 5
    assert [is_past(seq) for seq in (4, 5, 6)] == [True, False, False]
    delivery.deliver_past(AUTHOR.endpoint_id, [message(4)], now)
    assert [is_past(seq) for seq in (3, 4)] == [True, False]
