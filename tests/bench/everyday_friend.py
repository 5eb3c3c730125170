"""The other people of everyday_calls.py: a friend of every host, and guests whom it sends into groups."""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from typing import Any

from everyday_bare import Json, to_b64
from everyday_cases import TEXT
from kukuri_client import Kukuri, Room

PIECE_BYTES = 50_000


class Echo(StreamRequestHandler):
    def handle(self) -> None:
        while data := self.connection.recv(PIECE_BYTES):
            self.wfile.write(data)


def publish(node: Kukuri, room: Room, texts: list[str]) -> None:
    call = partial(node.call, "topic.publish", topic_id=room.id, if_busy="wait", if_isolated="queue")
    with ThreadPoolExecutor(16) as threads:
        list(threads.map(lambda text: call(payload_b64=to_b64(text)), texts))


class Friend:
    """The hosts call its methods by requests. A guest starts when it is first needed."""

    def __init__(self, stack: ExitStack, folder: Path, config: Json, program: list[str]) -> None:
        logging.getLogger("kukuri").setLevel(logging.ERROR)  # Guests warn that they have no profile.
        self._stack, self._open = stack, partial(Kukuri.open, "bench", config=config, command=program)
        self._node = stack.enter_context(self._open(data_dir=folder / "friend"))
        self.id = self._node.id
        self._guests: list[Kukuri] = []
        self._rooms: dict[str, dict[int, Room]] = {}  # by group and guest
        self._entering = threading.Lock()
        self._echo = stack.enter_context(ThreadingTCPServer(("127.0.0.1", 0), Echo))
        self._echo.daemon_threads = True
        threading.Thread(target=self._echo.serve_forever, daemon=True).start()
        stack.callback(self._echo.shutdown)

    def group_for(self, kind: str) -> Room:
        def handle(name: str, method: Callable[..., Any]) -> None:
            group.handle(name, lambda data, _: method(*data))

        group = self._node.create(kind)
        # A message to one member is delivered only to a loop.
        threading.Thread(target=deque, args=(group.messages(), 0), daemon=True).start()
        group.expose("echo", self._echo.server_address[1])
        group.handle("echo", lambda data, _: data)
        handle("talk", partial(self.talk, group))
        for method in (self.enter, self.say, self.wave, self.pump):
            handle(method.__name__, method)
        return group

    def talk(self, group: Room, size: int, last: str) -> None:
        publish(self._node, group, [TEXT] * (size - 1))
        publish(self._node, group, [last])

    def enter(self, first: int, group: str, invitations: list[str]) -> str:
        """Have a guest use each invitation, all at once. Return the person of the first."""
        end = first + len(invitations)
        with self._entering, ThreadPoolExecutor(end) as threads:
            for guest in threads.map(lambda _: self._open(ephemeral=True), range(len(self._guests), end)):
                self._guests.append(self._stack.enter_context(guest))
            join = partial(self._join, self._rooms.setdefault(group, {}))
            people = list(threads.map(join, invitations, range(first, end)))
        return people[0]

    def _join(self, rooms: dict[int, Room], invitation: str, number: int) -> str:
        if number in rooms:
            rooms[number].leave(discard=True)
        room = rooms[number] = self._guests[number].join(invitation)
        room.messages().close()
        room.admitted()
        return str(room.person)

    def say(self, group: str, size: int) -> None:
        publish(self._guests[0], self._rooms[group][0], [TEXT] * size)

    def wave(self, group: str, state: Json) -> None:
        """Change the presence of all guests, and wait until one of them has seen that."""
        rooms = self._rooms[group]
        for room in rooms.values():
            room.set_me(state)
        while sum(one.state == state for one in rooms[0].members) < len(rooms):
            time.sleep(0.05)
        time.sleep(0.05)  # The host may be further away.

    def pump(self, port: int, size_bytes: int) -> None:
        with socket.create_connection(("127.0.0.1", port)) as connection:
            for _ in range(size_bytes // PIECE_BYTES):
                connection.sendall(bytes(PIECE_BYTES))
                assert len(connection.recv(PIECE_BYTES, socket.MSG_WAITALL)) == PIECE_BYTES
