"""Reads before the state has arrived, in both Python clients. Ada's upload is capped."""

from random import Random

import anyio
import pytest
from kukuri_client import Kukuri, RpcError, TestNetwork, aio

from kits.python_nodes import ENV
from peers.sidecar import DEADLINE_S, command


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


def cap(node, bytes_per_s):
    node.call("config.set", patch={"bandwidth": {"up_bytes_per_s": bytes_per_s}})


@pytest.fixture
def inviter(options):
    """Yield Ada's node and an invitation to a group whose budget arrives last."""
    with Kukuri.open("first-test", **options) as node:
        room = node.create("club", names=True)
        room.state.set("budget", 500)
        for number in range(20):
            room.state.set(f"photo/{number}", Random(number).randbytes(40_000))
        cap(node, 16_384)
        yield node, room.invite()


def test_a_newcomer_that_is_alone_gets_no_default(options, inviter):
    with Kukuri.open("first-test", **options) as node:
        room = node.join(inviter[1], names=True)
        room.admitted()
        node.set_offline(True)
        for read in (
            lambda: room.state.get("budget", 0),
            lambda: room.state.entry("budget"),
            room.state.list,
        ):
            with pytest.raises(RpcError, match="partial: true") as refused:
                read()
            assert refused.value.kind == "not_caught_up"
        assert room.state.get("budget", 0, partial=True) == 0
        assert room.state.list(prefix="budget", partial=True) == []
        assert room.state.watch(prefix="budget").get(DEADLINE_S) == []
        assert room.synced(timeout_s=0).partial
        assert room.name_of(room.person) is None


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_waiting_read_can_be_cancelled_and_holds_up_no_write(options, inviter):
    ada, invitation = inviter
    async with aio.Kukuri.open("first-test", **options) as node:
        room = await node.join(invitation)
        await room.admitted()
        async with anyio.create_task_group() as reads:
            for _ in range(300):  # more than the sidecar executes at once
                reads.start_soon(room.state.get, "budget")
            await anyio.sleep(0.1)
            await room.state.set("own", 1)
            assert await room.state.get("own") == 1
            assert await room.state.entry("budget", partial=True) is None
            reads.cancel_scope.cancel()
        cap(ada, 0)
        assert await room.state.get("budget", 0) == 500


def test_a_value_that_the_schema_refuses_is_not_missing(options):
    with Kukuri.open("first-test", **options) as node:
        room = node.create("club", schema={"state": lambda value: isinstance(value, int)})
        node.call("state.set", topic_id=room.id, key="budget", value_b64="e30=")
        for read in (lambda: room.state.get("budget", 0), lambda: room.state.entry("budget", partial=True)):
            with pytest.raises(RpcError, match="does not fit") as refused:
                read()
            assert (refused.value.kind, refused.value.details["value"]) == ("invalid", {})
        assert room.state.list() == room.state.watch().get(DEADLINE_S) == []
        room.state.delete("budget")
        assert room.state.get("budget", 0) == 0


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_guest_of_a_private_room_gets_the_value_or_its_refusal_but_no_default(options):
    async with (
        aio.Kukuri.open("first-test", **options) as ada,
        aio.Kukuri.open("first-test", **options) as ben,
    ):
        hers = await ada.join("flat", key=Random(0).randbytes(32).hex(), state=True)
        await hers.state.set_many({"budget": 500, "rent": "high"})
        his = await ben.join(await hers.invite(), schema={"state": lambda value: isinstance(value, int)})
        assert await his.state.get("budget", 0) == 500
        with pytest.raises(RpcError) as refused:
            await his.state.get("rent", 0)
        assert refused.value.kind == "invalid"


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_admitted_fails_in_a_public_room_and_not_in_a_private_one(options):
    with Kukuri.open("first-test", **options) as node, pytest.raises(RpcError, match="public room"):
        node.join("family").admitted()
    async with aio.Kukuri.open("first-test", **options) as node:
        await (await node.join("flat", key=Random(0).randbytes(32).hex())).admitted()
        with pytest.raises(RpcError) as refused:
            await (await node.join("family")).admitted()
        assert refused.value.kind == "access_mismatch"
