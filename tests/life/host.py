"""An application on the Python client, which ``hosts.py`` operates. ``host.mjs`` is the same for Node."""

import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

sys.path[0] = f"{sys.argv[1]}/python"

from kukuri_client import Json, Kukuri, Messages, Room  # noqa: E402 - the chosen client

ALONE_S = 0.5


class Actions:
    def __init__(self) -> None:
        self.node: Kukuri | None = None
        self._rooms: dict[str, Room] = {}
        self._views: dict[str, Json] = {}
        self._threads = ThreadPoolExecutor(128)

    def open(self, command: list[str], config: Json, data_dir: str) -> str:
        self.node = Kukuri.open("life", command=command, config=config, data_dir=data_dir, log=None)
        return self.node.id

    def pid(self) -> int:
        return self.node.sidecar.pid

    def call(self, method: str, params: Json) -> Json:
        return self.node.call(method, **params)

    def join(self, which: str, options: Json, positions: Json | None = None) -> Json:
        return self._watch(self.node.join(which, **options), positions)

    def remembered(self, options: Json, positions: Json | None = None) -> list[Json]:
        return [self._watch(room, positions) for room in self.node.remembered(**options)]

    def create(self, name: str, options: Json) -> Json:
        return self._watch(self.node.create(name, **options), None)

    def admitted(self, topic_id: str) -> None:
        self._rooms[topic_id].admitted()

    def link(self, topic_id: str) -> str:
        return self._rooms[topic_id].link()

    def remove(self, topic_id: str, id: str, device_only: bool) -> None:
        self._rooms[topic_id].remove(id, device_only=device_only)

    def group(self, topic_id: str) -> Json:
        room = self._rooms[topic_id]
        devices = {device: one.person for one in room.people for device in one.devices}
        return {
            "standing": room.standing,
            "person": room.person,
            "devices": devices | dict.fromkeys(room.keepers),
            "invitations": len(room.invitations()),
        }

    def invite(self, topic_id: str, role: str) -> str:
        return self._rooms[topic_id].invite(role)

    def set_me(self, topic_id: str, me: Json) -> None:
        self._rooms[topic_id].set_me(me)

    def send(self, topic_id: str, data: Any) -> str | None:
        """Without a history, a send waits for a member, who may come only in a later step."""
        room = self._rooms[topic_id]
        sending = self._threads.submit(room.send, data)
        is_done = wait([sending], None if room.settings.history else ALONE_S).done
        return sending.result().id if is_done else None

    def retract(self, topic_id: str, id: str) -> None:
        self._rooms[topic_id].retract(id)

    def synced(self, topic_id: str) -> Json:
        return vars(self._rooms[topic_id].synced())

    def write(self, topic_id: str, values: Json, deleted: list[str]) -> None:
        self._rooms[topic_id].state.set_many(values, delete=deleted)

    def state(self, topic_id: str) -> Json:
        return {entry.key: entry.value for entry in self._rooms[topic_id].state.list(partial=True)}

    def share(self, topic_id: str, text: str) -> Json:
        return self._rooms[topic_id].share(text.encode())

    def fetch(self, topic_id: str, file: Json) -> str:
        return self._rooms[topic_id].fetch(file).bytes.decode()

    def leave(self, topic_id: str) -> None:
        self._rooms.pop(topic_id).leave(discard=True)

    def rooms(self) -> Json:
        return {
            topic_id: self._views[topic_id]
            | {"access": room.access, "me": room.me}
            | {"members": {one.id: one.state for one in room.members if not one.own}}
            for topic_id, room in self._rooms.items()
        }

    def _watch(self, room: Room, positions: Json | None) -> Json:
        """``positions`` are those that an earlier run has saved, by topic id."""
        if self._rooms.get(room.id) is not room:
            self._rooms[room.id] = room
            self._views[room.id] = view = {"heard": [], "rejoins": 0, "ended": None, "watched": None}
            room.on("rejoin", lambda _: view.update(rejoins=view["rejoins"] + 1))
            after = (positions or {}).get(room.id)
            messages = room.messages(after=after) if after else room.messages()
            threading.Thread(target=read, args=(messages, view), daemon=True).start()
            threading.Thread(target=follow, args=(room, view), daemon=True).start()
        return {"topic_id": room.id, "access": room.access, "note": getattr(room, "note", None)}


def read(messages: Messages, view: Json) -> None:
    try:
        for one in messages:
            view["heard"].append(
                {name: getattr(one, name) for name in ("id", "data", "own", "time", "session", "seq")}
                | {"position": getattr(one, "position", None)}
            )
    except Exception as error:
        view["ended"] = repr(error)


def follow(room: Room, view: Json) -> None:
    try:
        for entries in room.state.watch():
            view["watched"] = {entry.key: entry.value for entry in entries}
    except Exception as error:  # Not every room has state.
        view["watched"] = repr(error)


actions = Actions()
for line in sys.stdin:
    args = json.loads(line)
    try:
        answer = {"result": getattr(actions, args.pop("action"))(**args)}
    except Exception as error:
        answer = {"error": repr(error), "kind": getattr(error, "kind", None)}
    print(json.dumps(answer, default=repr), flush=True)
if actions.node:
    actions.node.close()
