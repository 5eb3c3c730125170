"""Sends in a room that has neither a history nor a neighbour, without waiting for one."""

import threading
import time
from contextlib import suppress

from kukuri_client import RpcError

from peers.sidecar import DEADLINE_S


def send_alone(room, data):
    """Return once the sidecar has queued the message."""

    def send():
        with suppress(RpcError):
            room.send(data)

    untaken, deadline = room._state.untaken, time.monotonic() + DEADLINE_S
    before = list(untaken._waiting)
    threading.Thread(target=send, daemon=True).start()
    while all(one in before for one in untaken._waiting):
        assert time.monotonic() < deadline
        time.sleep(0.005)
