"""`expose` and `forward` in both Python clients."""

import os
import signal
import socket
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from queue import Queue

import anyio
import pytest
from kukuri_client import Caller, Kukuri, TestNetwork, aio

from kits.room_secrets import KEY_HEX
from peers.sidecar import DEADLINE_S, ROOT, command

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV}


def heard(room, name):
    told = Queue()
    room.on(name, told.put)
    return told


def listed(node):
    return [(one["topic_id"], one["port"] or one["path"]) for one in node.call("stream.list")["streams"]]


def caller(door, web, server):
    with socket.create_connection(("127.0.0.1", door.port), DEADLINE_S) as client:
        client.sendall(b"x")
        accepted, (_, source_port) = server.accept()
        with accepted:
            assert accepted.recv(1) == b"x"
            return web.whose(source_port)


@pytest.mark.long
def test_streams_come_back_or_report_their_port_and_end_with_the_room(options, tmp_path):
    with ExitStack() as stack:
        one, two = (
            stack.enter_context(Kukuri.open("streams-test", data_dir=tmp_path / name, **options))
            for name in ("ada", "ben")
        )
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        server.settimeout(DEADLINE_S)
        ada, other = one.create("family"), one.join("other", key=KEY_HEX)
        ben = two.join(ada.invite())
        ben.admitted()
        first, web = other.expose("web", 1), ada.expose("web", str(server.getsockname()[1]))
        failed, wrong = heard(ben, "stream_failed"), ben.forward(one.id, "wbe")
        door = ben.forward(ada.person, "web")
        port, bens = door.port, Caller(two.id, ben.person)
        assert (caller(door, web, server), web.whose(1), door.member) == (bens, None, one.id)
        with suppress(ConnectionResetError), socket.create_connection(("127.0.0.1", wrong.port)) as client:
            client.recv(1)
        failure = failed.get(timeout=DEADLINE_S)
        assert (failure.stream, failure.member, failure.reason) == (wrong, one.id, "not_listening")

        back = heard(ben, "rejoin")
        os.kill(two.sidecar.pid, signal.SIGINT if os.name == "posix" else signal.SIGTERM)
        while True:
            with suppress(OSError):  # The port is free between the two processes.
                stack.enter_context(socket.create_server(("127.0.0.1", wrong.port)))
                break
        failure = failed.get(timeout=DEADLINE_S)
        assert (failure.stream, failure.reason, wrong.closed) == (wrong, "address_in_use", True)
        back.get(timeout=DEADLINE_S)
        assert (door.port, caller(door, web, server)) == (port, bens)
        wrong.close()  # Its number is now that of `door`.
        assert listed(two) == [(ben.id, port)]

        backs = [heard(room, "rejoin") for room in (ada, other)]
        os.kill(one.sidecar.pid, signal.SIGINT if os.name == "posix" else signal.SIGTERM)
        for back in backs:
            back.get(timeout=DEADLINE_S)
        with first:
            assert sorted(listed(one)) == sorted([(other.id, 1), (ada.id, web.port)])
        assert listed(one) == [(ada.id, web.port)]
        for mistake in (lambda: ada.expose("x", "localhost:3000"), lambda: ben.forward(ben.person, "web")):
            with pytest.raises(TypeError, match="pass the"):
                mistake()
        ben.leave(discard=True)
        assert (listed(two), door.closed) == ([], True)
    assert web.closed
    web.close()


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_cancelled_task_leaves_nothing_exposed(options):
    async with aio.Kukuri.open("streams-test", **options) as node:
        room = await node.join("roses", key=KEY_HEX)
        with anyio.CancelScope() as scope:
            async with await room.expose("held", 1) as held:
                scope.cancel()
        with anyio.CancelScope() as scope:
            scope.cancel()
            await room.expose("never returned", 1)
        with tempfile.TemporaryDirectory() as folder:  # The path of a socket must be short.
            kept = await room.expose("held", Path(folder, "web"))
        assert (held.closed, kept.closed, kept.port) == (True, False, None)
        assert [one["path"] for one in (await node.call("stream.list"))["streams"]] == [kept.path]


@pytest.mark.parametrize("case", ["ended", pytest.param("hanging", marks=pytest.mark.long)])
def test_an_ended_stream_is_not_local_and_a_hanging_service_leaves_room(options, tmp_path, case):
    with ExitStack() as stack:
        keep = stack.enter_context
        one, two = (keep(Kukuri.open("streams-test", data_dir=tmp_path / name, **options)) for name in "ab")
        server = keep(socket.create_server(("127.0.0.1", 0)))
        server.settimeout(DEADLINE_S)
        ada, port = one.create("family"), server.getsockname()[1]
        ben = two.join(ada.invite())
        ben.admitted()
        web, door = ada.expose("web", port), ben.forward(one.id, "web")
        for _ in range(128 if case == "hanging" else 1):
            socket.create_connection(("127.0.0.1", door.port)).close()
            source_port = keep(server.accept()[0]).getpeername()[1]
        if case == "hanging":
            for _ in range(40):
                socket.create_connection(("127.0.0.1", door.port)).close()
            other = ada.expose("other", f"127.0.0.1:{port}")
            assert caller(ben.forward(one.id, "other"), other, server).id == two.id
        else:
            web.close()
            assert web.whose(source_port) is not None
            assert (web.whose(source_port), web.whose(1)) == (Caller("", None, ended=True), None)
