"""The other people of everyday_calls.py: a friend of every host, and guests whom it sends into groups."""

from __future__ import annotations

import logging
import os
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
from everyday_list import CASES
from kukuri_client import Kukuri, Room

from peers.sidecar import DEADLINE_S

PIECE_BYTES, LISTENING_S = 50_000, 2.0


class Echo(StreamRequestHandler):
    def handle(self) -> None:
        while data := self.connection.recv(PIECE_BYTES):
            self.wfile.write(data)


def publish(node: Kukuri, room: Room, texts: list[str]) -> None:
    call = partial(node.call, "topic.publish", topic_id=room.id, if_busy="wait", if_isolated="queue")
    with ThreadPoolExecutor(16) as threads:
        list(threads.map(lambda text: call(payload_b64=to_b64(text)), texts))


def until(is_true: Callable[[], object]) -> None:
    deadline = time.monotonic() + 4 * DEADLINE_S  # All hosts prepare at once.
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.1)


class Friend:
    """The hosts call its methods by requests. A guest starts when it is first needed."""

    def __init__(self, stack: ExitStack, folder: Path, config: Json, program: list[str]) -> None:
        logging.getLogger("kukuri").setLevel(logging.ERROR)  # Guests warn that they have no profile.
        self._stack, self._open = stack, partial(Kukuri.open, "bench", config=config, command=program)
        self._node = stack.enter_context(self._open(data_dir=folder / "friend"))
        self.id, self._folder = self._node.id, folder
        self._guests: list[Kukuri] = []
        self._rooms: dict[str, dict[int, Room]] = {}  # by group and guest
        self._devices: dict[str, Kukuri] = {}  # for the hosts' accounts, by id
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
        handle("ticket", lambda: self._node.call("node.ticket")["ticket"])
        for method in (
            *(self.enter, self.say, self.wave, self.pump, self.apply, self.await_approval, self.catch_up),
            *(
                self.listen,
                self.point,
                self.quit,
                self.archive,
                self.random_file,
                self.start_device,
                self.link_device,
                self.close_device,
            ),
        ):
            handle(method.__name__, method)
        return group

    def talk(self, group: Room, size: int, last: str) -> None:
        publish(self._node, group, [TEXT] * (size - 1))
        publish(self._node, group, [last])

    def enter(self, first: int, group: str, invitations: list[str]) -> str:
        """Have a guest use each invitation, all at once. Return the person of the first."""
        end = first + len(invitations)
        with self._entering, ThreadPoolExecutor(end) as threads:
            self._start_guests(end)
            join = partial(self._join, self._rooms.setdefault(group, {}))
            people = list(threads.map(join, invitations, range(first, end)))
        return people[0]

    def _start_guests(self, count: int) -> None:
        with ThreadPoolExecutor(count) as threads:
            for guest in threads.map(lambda _: self._open(ephemeral=True), range(len(self._guests), count)):
                self._guests.append(self._stack.enter_context(guest))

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

    def listen(self, group: str) -> None:
        """Have all guests listen to signals, and give the host time to learn that."""
        for room in self._rooms[group].values():
            room.on("signal", lambda _: None)
        time.sleep(LISTENING_S)

    def point(self, group: str, number: int) -> None:
        """Have each guest send a signal."""
        for room in self._rooms[group].values():
            room.signal(number, key="cursor")
        time.sleep(0.1)  # The host would ask in a loop until the last one has come.

    def pump(self, port: int, size_bytes: int) -> None:
        with socket.create_connection(("127.0.0.1", port)) as connection:
            for _ in range(size_bytes // PIECE_BYTES):
                connection.sendall(bytes(PIECE_BYTES))
                assert len(connection.recv(PIECE_BYTES, socket.MSG_WAITALL)) == PIECE_BYTES

    def apply(self, group: str, link: str, others: int) -> list[str]:
        """Have one guest for each turn ask to join, and so many others. Return their ids."""
        count = CASES["approve"].turns + others
        with self._entering:
            self._start_guests(count)
        rooms = self._rooms[group] = {at: self._guests[at].join(link) for at in range(count)}
        until(lambda: all(room.request_state == "held" for room in rooms.values()))
        return [guest.id for guest in self._guests[:count]]

    def await_approval(self, group: str, applicant: str) -> None:
        self._rooms[group][[guest.id for guest in self._guests].index(applicant)].admitted()

    def catch_up(self, group: str, invitation: str) -> None:
        """Have one more guest join, and wait until it has all messages."""
        number = len(self._rooms.get(group, ()))
        self.enter(number, group, [invitation])
        assert self._rooms[group][number].synced().state == "synced"

    def quit(self, group: str) -> None:
        """Guests who stayed would go on calling the host."""
        for room in self._rooms.pop(group, {}).values():
            room.leave(discard=True)

    def archive(self, size: int) -> tuple[str, str]:
        """Return a closed profile with so many messages, and its backup. All hosts get the same."""
        profile, backup = self._folder / f"archive {size}", self._folder / f"archive {size}.backup"
        with self._entering:
            if not backup.exists():
                with self._open(data_dir=profile) as node:
                    publish(node, node.create("archive"), [TEXT] * size)
                    node.backup(backup, unencrypted=True)
        return str(profile), str(backup)

    def random_file(self, size_mb: int) -> str:
        (path := self._folder / os.urandom(8).hex()).write_bytes(os.urandom(1_000_000 * size_mb))
        return str(path)

    def start_device(self) -> str:
        device = self._stack.enter_context(self._open(data_dir=self._folder / os.urandom(8).hex()))
        self._devices[device.id] = device
        return device.id

    def link_device(self, device_id: str, link: str, group: str, files: int) -> None:
        """Have the device join an account, enter this group and the friend's, and share files in this one."""
        device = self._devices[device_id]
        device.account.join(link)
        until(lambda: sum(room.status == "in" for room in device.account.get().rooms) >= 2)
        room = next(room for room in device.remembered() if room.id == group)
        for _ in range(files):
            room.share(os.urandom(PIECE_BYTES))

    def close_device(self, device_id: str) -> None:
        self._devices.pop(device_id).close()
