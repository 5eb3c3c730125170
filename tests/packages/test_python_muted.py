"""The filter `muted` in the Python client."""

import os

import pytest
from kukuri_client import Kukuri, Reaction, TestNetwork

from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = pytest.mark.long

ENV = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV, "ephemeral": True}


def test_what_a_muted_author_writes_is_hidden(options):
    with Kukuri.open("muted-test", **options) as node, Kukuri.open("muted-test", **options) as other:
        ada = node.join("pets", history=True)
        ben = other.join("pets", history=True, peers=[node.call("node.ticket")["ticket"]])
        muted, heard = [other.id], ben.messages()
        loop, quiet, loud = (
            ada.messages(folded=True, muted=muted),
            node.notifications(muted=muted),
            node.notifications(),
        )
        ada.send("mine")
        post = heard.get(DEADLINE_S).id
        ben.react(post, "rude")
        ben.send("spam")
        assert loud.get(DEADLINE_S)[1].data == "spam"
        ada.react(post, "+")
        while not (again := loop.get(DEADLINE_S)).reactions:
            assert again.data == "mine"
        (stored,) = ada.history(folded=True, muted=muted).messages
        assert again.reactions == stored.reactions == (Reaction("+", 1, True),)
        assert (ada.unread(), ada.unread(muted=muted), ada.count(folded=True, muted=muted)) == (1, 0, 1)
        with pytest.raises(TimeoutError):
            quiet.get(0)
        with pytest.raises(TypeError, match="muted"):
            ada.history(muted=None)
