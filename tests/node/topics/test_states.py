"""A topic's states, as a host's calls lead through them."""

import anyio
import pytest

from kukuri_sidecar.errors import LocalProtocolError, ModeMismatch
from kukuri_sidecar.node.topics.topic import Part, Place, State
from kukuri_sidecar.rooms.history.history import history_of
from sim.nodes import TOPIC, simulated_world

pytestmark = pytest.mark.anyio


class Witness(Part):
    at_farewell = None

    def farewell(self):
        self.at_farewell = self.topic.state


@pytest.mark.parametrize(
    ("is_paused", "end", "during", "at_farewell", "after"),
    [
        (False, "approve", State.LEAVING, State.PARTING, State.LEFT),
        (False, "refuse", State.LEAVING, None, State.OPEN),
        (False, "cancel", State.LEAVING, None, State.OPEN),
        (False, "stop and refuse", State.LEAVING_PAUSED, None, State.PAUSED),
        (False, "stop and approve", State.LEAVING_PAUSED, None, State.LEFT),
        (True, "approve", State.LEAVING_PAUSED, None, State.LEFT),
        (True, "refuse", State.LEAVING_PAUSED, None, State.PAUSED),
    ],
)
async def test_a_leave_passes_through_its_states(rng, is_paused, end, during, at_farewell, after):
    async with simulated_world(rng) as world:
        node, seen = await world.node(), []
        node.topics.parts[Place.WATCHING] = Witness
        await node.join()
        topic = node.topics.find(TOPIC)
        if is_paused:
            await node.topics.leave(TOPIC, forget=False)

        async def approve(_):
            if "stop" in end:
                await node.topics.stop(anyio.current_time() + 5)
            seen.append(topic.state)
            if "refuse" in end:
                raise ModeMismatch("refused")
            if end == "cancel":
                await anyio.sleep_forever()

        with anyio.move_on_after(60):
            try:
                await node.topics.leave(TOPIC, approve=approve)
            except ModeMismatch:
                seen.append("refused")
        assert seen == [during, *["refused"] * ("refuse" in end)]
        assert (topic.part(Witness).at_farewell, topic.state) == (at_farewell, after)
        assert (node.topics.get(TOPIC) is None) == (after is State.LEFT)


async def test_a_topic_that_is_left_never_opens_again(rng):
    async with simulated_world(rng) as world:
        node = await world.node()
        await node.join()
        left = node.topics.find(TOPIC)
        await node.topics.leave(TOPIC)
        with pytest.raises(LocalProtocolError, match="LEFT"):
            left.open(left.settings)
        await node.join()
        assert (left.state, node.topics.find(TOPIC).state) == (State.LEFT, State.OPEN)
        assert history_of(node.topics.find(TOPIC)) is None
