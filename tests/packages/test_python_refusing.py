"""Refusing and favouring an author in both Python clients."""

import os
from queue import SimpleQueue

import anyio
import pytest
from kukuri_client import Kukuri, TestNetwork, aio

from kits.public_kit import author
from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = pytest.mark.long

ENV = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV, "ephemeral": True}


def test_a_loop_gets_a_refused_authors_post_again_after_an_undo(options):
    with Kukuri.open("refusing-test", **options) as ada, Kukuri.open("refusing-test", **options) as eve:
        theirs = eve.join("pets", history="forever")
        spam = theirs.send({"text": "Buy now"})
        room = ada.join(theirs.invite())
        loop = room.messages()
        assert loop.get(DEADLINE_S).id == spam.id
        room.on("refused", (told := SimpleQueue()).put)
        ada.refuse(eve.id)
        assert (room.count(), told.get(timeout=DEADLINE_S)) == (0, eve.id)
        ada.unrefuse(eve.id)
        assert loop.get(DEADLINE_S).id == spam.id
        with pytest.raises(TypeError, match=r"message\.author"):
            ada.favour(spam)


@pytest.mark.parametrize("client", ["blocking", "async"])
def test_each_method_passes_its_setting_on(options, client):
    due = {"favour": (0, 1), "refuse": (1, 1), "unfavour": (1, 0), "unrefuse": (0, 0)}

    def check(name, listed):
        assert [listed.refused, listed.favoured] == [count * [author(1)] for count in due[name]]

    async def in_a_task():
        async with aio.Kukuri.open("refusing-test", **options) as node:
            for name in due:
                await getattr(node, name)(author(1))
                check(name, await node.authors())

    if client == "async":
        return anyio.run(in_a_task)
    with Kukuri.open("refusing-test", **options) as node:
        for name in due:
            getattr(node, name)(author(1))
            check(name, node.authors())
    return None
