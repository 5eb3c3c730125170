"""``connected`` and ``path`` of a room's members in both Python clients."""

import os
import signal

import anyio
import pytest
from kukuri_client import Kukuri, TestNetwork, aio

from kits.listeners import heard, when
from kits.python_nodes import ENV
from peers.sidecar import DEADLINE_S, command

OWN, DIRECT, NONE = (False, None), (True, "direct"), (False, None)


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


def paths(members):
    return [(one.connected, one.path) for one in members]


def test_nobody_is_connected_while_the_sidecar_restarts_or_once_the_room_has_ended(options, tmp_path):
    with Kukuri.open("paths", data_dir=tmp_path, **options) as one, Kukuri.open("paths", **options) as two:
        ada = one.create("family")
        two.join(ada.invite()).admitted()
        when(ada, "members", lambda members: paths(members) == [OWN, DIRECT])
        told = heard(ada, "members")
        os.kill(one.sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
        while (now := paths(told.get(timeout=DEADLINE_S))) == [OWN, DIRECT]:
            pass
        assert now == [OWN, NONE]
        when(ada, "members", lambda members: paths(members) == [OWN, DIRECT])
        one.close()
        assert paths(ada.members) == [OWN, NONE]


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_an_async_room_follows_a_members_path(options):
    async with aio.Kukuri.open("paths", **options) as one, aio.Kukuri.open("paths", **options) as two:
        ada, seen = await one.create("family"), []
        ada.on("members", lambda members: seen.append(paths(members)))
        await two.join(await ada.invite())
        with anyio.fail_after(DEADLINE_S):
            while seen[-1:] != [[OWN, DIRECT]]:  # noqa: ASYNC110 - the listener is what is tested
                await anyio.sleep(0.02)
            await one.call("topic.leave", topic_id=ada.id, forget=False)
            while seen[-1] != [OWN, NONE]:  # noqa: ASYNC110
                await anyio.sleep(0.02)
