"""A leave that would lose a last copy is refused, and the room goes on, in both Python clients."""

import queue

import pytest
from kukuri_client import RpcError

from kits.python_nodes import CLIENTS, opened
from kits.room_secrets import KEY_HEX
from peers.sidecar import DEADLINE_S, LOOPBACK

DIRECT = {**LOOPBACK, "relay": {"mode": "disabled"}}


def refusal(host, call, *arguments, **options):
    with pytest.raises(RpcError) as caught:
        host.do(call, *arguments, **options)
    assert caught.value.kind == "last_copy"
    return caught.value.details["reasons"]


def in_loop(host, work):
    """Run what the async client wants done in its event loop, but does not await."""

    async def run():
        return work()

    return host.portal.call(run) if host.portal else work()


@pytest.mark.parametrize("client", CLIENTS)
def test_after_a_refusal_the_room_goes_on_also_through_a_restart(client, tmp_path):
    with (
        opened(client, ephemeral=False, data_dir=tmp_path, config=DIRECT) as host,
        opened("blocking", config=DIRECT | {"test_network": True}) as friend,
    ):
        ada = host.do(host.node.create, "club")
        ben = friend.node.join(host.do(ada.invite))
        ben.admitted()
        host.do(ada.handle, "ask", lambda data, sender: "answered")
        loop, watch, is_back = in_loop(host, ada.messages), in_loop(host, ada.state.watch), queue.Queue()
        in_loop(host, lambda: ada.on("rejoin", is_back.put))

        def probe(text):
            host.do(ada.send, text)
            host.do(ada.state.set, "probe", text)
            assert host.do(loop.get, DEADLINE_S).data == text
            while [one.value for one in host.do(watch.get, DEADLINE_S)] != [text]:
                pass

        assert host.do(ada.preview_leave).reasons == refusal(host, ada.leave) == ["last_admin"]
        assert host.do(ada.preview_remove, host.node.id, device_only=True).reasons == ["last_admin"]
        assert refusal(host, ada.remove, host.node.id, device_only=True) == ["last_admin"]
        probe("after a refusal")
        assert ben.request(host.node.id, "ask") == "answered"
        host.kill()
        is_back.get(timeout=DEADLINE_S)
        probe("after a restart")

        host.do(ada.leave, discard=True)
        assert host.call("topic.list", topic_ids=[ada.id])["topics"] == []
        with pytest.raises(RuntimeError, match="was left"):
            host.do(ada.send, "x")


@pytest.mark.parametrize("client", CLIENTS)
def test_an_unsent_message_is_kept_until_it_is_discarded(client, tmp_path):
    with opened(client, ephemeral=False, data_dir=tmp_path, config=DIRECT) as host:
        room = host.do(host.node.join, "alone", key=KEY_HEX, history="forever")
        assert host.do(room.preview_leave) is None
        host.do(room.send, "only here")
        assert host.do(room.preview_leave).reasons == refusal(host, room.leave) == ["unsent"]
        assert host.do(room.count) == 1
        host.do(room.leave, discard=True)
        host.do(host.node.account.create)
        host.do(host.node.account.leave, discard=True)
        assert host.do(host.node.account.get).standing is None
