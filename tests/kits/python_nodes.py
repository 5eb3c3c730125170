"""Drives a node of either Python client from a test's thread, so that one test covers both."""

import os
import queue
import signal
import threading
from contextlib import ExitStack, contextmanager
from functools import partial

from anyio.from_thread import start_blocking_portal
from kukuri_client import Kukuri, aio

from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command

CLIENTS = ["blocking", "asyncio"]
ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}


class Driven:
    """``do`` calls a method of the node, or of something that it has returned."""

    def __init__(self, node, portal, downs):
        self.node, self.portal, self.downs = node, portal, downs

    def do(self, method, *arguments, **options):
        call = partial(method, *arguments, **options)
        return self.portal.call(call) if self.portal else call()

    def call(self, method, **params):
        return self.do(self.node.call, method, **params)

    def kill(self):
        """Return what ``on_down`` has got."""
        os.kill(self.node.sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))
        return self.downs.get(timeout=DEADLINE_S)


@contextmanager
def opened(client, **given):
    downs = queue.Queue()
    options = {"config": LOOPBACK, "ephemeral": True, "command": command(), "env": ENV, "first_pause_s": 0.01}
    options |= {"on_down": lambda *why: downs.put(why), **given}
    with ExitStack() as stack:
        portal = None if client == "blocking" else stack.enter_context(start_blocking_portal(client))
        if portal:
            node = portal.wrap_async_context_manager(aio.Kukuri.open("restarts", **options))
        else:
            node = Kukuri.open("restarts", **options)
        yield Driven(stack.enter_context(node), portal, downs)


def listen(room, name, wanted=lambda value: True):
    told = threading.Event()
    room.on(name, lambda value: wanted(value) and told.set())
    return told
