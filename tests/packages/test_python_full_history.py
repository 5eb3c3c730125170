"""A room of the Python client warns when its history drops a message that no named limit asks it to."""

import time

from kukuri_client import Kukuri, TestNetwork

from kits.python_nodes import ENV
from peers.sidecar import DEADLINE_S, command

OPTIONS = {"key": bytes(range(32, 0, -1)).hex(), "history": {"hours": 720}}
LARGE, FITTING = bytes(255 << 10), 256  # So many of these fit into 64 MiB.


def test_a_room_warns_when_a_limit_that_was_left_out_drops_a_message(tmp_path, caplog):
    def warnings():
        return [text for text in caplog.messages if "`history.max_bytes` was left out" in text]

    with TestNetwork(command(), env=ENV) as network:
        options = {"network": network, "command": command(), "env": ENV, "data_dir": tmp_path}
        with Kukuri.open("rooms-test", **options) as node:
            room = node.join("diary", **OPTIONS)
            for _ in range(FITTING):
                room.send(LARGE)
        assert warnings() == []

        # A node that is alone refuses to push out what still waits in its queue.
        with Kukuri.open("rooms-test", **options) as node:
            node.join("diary", **OPTIONS).send(LARGE)
            deadline = time.monotonic() + DEADLINE_S
            while not warnings() and time.monotonic() < deadline:
                time.sleep(0.01)
    (warning,) = warnings()
    assert warning.startswith("room 'diary': ")
