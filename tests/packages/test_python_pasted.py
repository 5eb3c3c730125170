"""Text that a user has pasted in place of an invitation."""

import pytest
from kukuri_client import Kukuri, RpcError, TestNetwork
from kukuri_client.rooms.node import PUBLIC
from kukuri_client.rooms.options import MIN_PIECE_LENGTH, is_likely_mistake

from packages.test_python_rooms import ENV
from peers.sidecar import command


def test_only_a_long_word_of_base32_looks_like_an_invitation():
    pieces = ["2".ljust(MIN_PIECE_LENGTH + more, "a") for more in (-1, 0, 1)]
    assert [is_likely_mistake(f"> {one}", []) for one in pieces] == [False, True, True]
    for name in ("lobby", "averylongnameofaroomversion2", "0a2b" * 8, f"app/{pieces[2]}"):
        assert not is_likely_mistake(name, ["Chores"])


@pytest.mark.long
def test_a_name_or_a_piece_is_refused_or_warned_of(tmp_path, caplog):
    with (
        TestNetwork(command(), env=ENV) as network,
        Kukuri.open("pasted", network=network, data_dir=tmp_path, command=command(), env=ENV) as node,
    ):
        group = node.create("Chores")
        invitation = group.invite()
        for text in ("chores", invitation[72:]):
            caplog.clear()
            with pytest.raises(RpcError) as refused:
                node.join(text, invitation_only=True)
            assert (refused.value.kind, refused.value.details["path"]) == ("invalid_params", "invitation")
            node.join(text[:144], invitation_only=False)
            assert PUBLIC not in caplog.messages
            node.join(text[:144])
            assert PUBLIC in caplog.messages
        assert node.join(f"{invitation[:72]}\n{invitation[72:]}", invitation_only=True) is group
