"""The bare host of everyday_calls.py: the JSON-RPC calls behind each method of a client, and nothing else."""

from __future__ import annotations

import json
import subprocess
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from types import SimpleNamespace
from typing import Any

Json = dict[str, Any]
WINDOW = 64  # calls that the bare host has open, and threads of the blocking one
NUMBERS = count()


def to_b64(data: object) -> str:
    return b64encode(json.dumps(data, ensure_ascii=False, separators=(",", ":")).encode()).decode()


def from_b64(text: str) -> Any:
    return json.loads(b64decode(text))


class Bare:
    """The least that a host must do: one thread, no checks, no time-outs and no restarts."""

    def __init__(self, command: list[str]) -> None:
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
        self._open, self.is_pipelined = 0, False
        self.entries: dict[int, deque[Any]] = {}  # by cursor
        self.members: dict[str, dict[str, Any]] = {}  # by topic and device
        self.version = 0  # of the state that has changed last
        self.account = BareAccount(self)
        self.on_signal: Callable[[Any], object] = lambda _: None
        self._feed: deque[Json] = deque()
        self._resolve: Callable[[Json], list[str]] = lambda _: []

    def call(self, method: str, **params: object) -> Any:
        self._write(method, **params)
        return self.wait(WINDOW - 1 if self.is_pipelined else 0)

    def _write(self, method: str, **params: object) -> None:
        assert self._process.stdin
        line = json.dumps({"jsonrpc": "2.0", "id": next(NUMBERS), "method": method, "params": params})
        self._process.stdin.write(line.encode() + b"\n")
        self._process.stdin.flush()
        self._open += 1

    def wait(self, most_open: int) -> Any:
        result = None
        while self._open > most_open:
            result = self.read()
        return result

    def read(self) -> Any:
        assert self._process.stdout
        message = json.loads(self._process.stdout.readline())
        if "id" in message:
            self._open -= 1
            assert "error" not in message, message
        elif (event := message["params"])["type"] == "topic.message":
            self._feed.append(event)
        elif event["type"] == "topic.signal":
            self.on_signal(SimpleNamespace(author=event["endpoint_id"], data=from_b64(event["payload_b64"])))
        elif event["type"] == "provider.request":
            self._write("provider.respond", request_id=event["request_id"], items=self._resolve(event))
        elif event.get("kind") == "message":
            entry = SimpleNamespace(id=event["message_id"], data=from_b64(event["payload_b64"]))
            self.entries.setdefault(event["cursor"], deque(maxlen=10_000)).append(entry)
        elif event["type"] == "topic.member":
            self.members.setdefault(event["topic_id"], {})[event["endpoint_id"]] = event["state"]
        elif event["type"] == "state.changed":
            self.version = event["version"]
        return message.get("result")

    def join(self, which: str, *, key: str = "", password: str = "", **_: object) -> BareRoom:
        if password:
            return self._enter(topic=which, password=password)
        own = {"topic": which, "key_hex": key, "history": {"forever": True}, "state": {}}
        how = {**own, "max_message_bytes": 256 << 10} if key else {"invitation": which}
        return self._enter(**how)

    def create(self, name: str, **_: object) -> BareRoom:
        return self._enter(topic_id=self.call("group.create", name=name)["topic_id"])

    def _enter(self, **how: object) -> BareRoom:
        follow = {"name": str(next(NUMBERS))}
        return BareRoom(self, self.call("topic.join", **how, presence={"state": {}}, follow=follow))

    def refuse(self, author: str) -> None:
        self.call("peer.set", endpoint_id=author, refused=True)

    def unrefuse(self, author: str) -> None:
        self.call("peer.set", endpoint_id=author, refused=False)

    def set_offline(self, offline: bool) -> None:
        self.call("node.set_offline", offline=offline)

    def backup(self, path: str, **options: object) -> None:
        self.call("profile.backup", path=path, **options)

    def subscribe(self, **wanted: object) -> Iterator[Json]:
        def events() -> Iterator[Json]:
            try:
                while True:
                    while not self._feed:
                        self.read()
                    yield self._feed.popleft()
            finally:
                self.call("events.unsubscribe", subscription=number)

        number = self.call("events.subscribe", **wanted)["subscription"]
        return events()

    def provide(self, name: str, resolve: Callable[[Json], list[str]]) -> Any:
        self._resolve = resolve
        self.call("provider.register", name=name, kinds=["resolve"])
        return SimpleNamespace(stop=partial(self.call, "provider.unregister", name=name))

    def close(self) -> None:
        self._process.communicate()


class BareAccount:
    def __init__(self, node: Bare) -> None:
        self._node = node
        self.get, self.leave = partial(node.call, "account.get"), partial(node.call, "account.leave")
        self.lock = partial(node.call, "account.lock")

    def create(self) -> str:
        recovery: str = self._node.call("account.create")["recovery"]
        self.settings = BareState(self._node, self.get()["store"])
        return recovery

    def unlock(self, recovery: str) -> None:
        self._node.call("account.unlock", recovery=recovery)

    def link(self) -> Any:
        return self._node.call("account.link")["link"]

    def remove(self, device: str) -> None:
        self._node.call("account.remove", endpoint_id=device)

    def fetch(self, device: str) -> Any:
        return SimpleNamespace(**self._node.call("account.fetch", endpoint_id=device))

    def preview_finish_move(self, device: str) -> None:
        self._node.call("account.finish_move", endpoint_id=device, dry_run=True)


class BareState:
    def __init__(self, node: Bare, topic_id: str) -> None:
        self._node, self._call, self._version = node, partial(node.call, topic_id=topic_id), 0

    def set(self, key: str, value: object) -> None:
        if written := self._call("state.set", key=key, value_b64=to_b64(value)):
            self._version = written["version"]

    def set_many(self, values: Json) -> None:
        self._call("state.set", entries=[{"key": key, "value_b64": to_b64(values[key])} for key in values])

    def get(self, key: str) -> Any:
        return from_b64(self._call("state.get", key=key)["value_b64"])

    def list(self) -> list[Any]:
        values, page = [], {"next": None}
        while not values or page["next"]:
            page = self._call("state.list", limit=1000, after=page["next"])
            values += [from_b64(one["value_b64"]) for one in page["entries"]]
        return values

    def watch(self, prefix: str) -> Iterator[None]:
        """Yield at once, and then when the event of the last write has come."""
        yield
        while True:
            while self._node.version != self._version:
                self._node.read()
            yield


class BareRoom:
    """The calls behind the methods of a room."""

    def __init__(self, node: Bare, joined: Json) -> None:
        self._node, self._cursor = node, joined["follow"]["cursor"]
        self.id, self.person = joined["topic_id"], joined.get("person")
        call = self._call = partial(node.call, topic_id=self.id)
        self.state = BareState(node, self.id)
        self.count = partial(call, "topic.count")
        self.invitations = partial(call, "group.invitations")
        self.people = partial(call, "group.members")
        self.export_key = partial(call, "group.export")
        self.diagnose = partial(call, "topic.diagnose")
        self.link = partial(self.invite, role="device")
        self.admitted = partial(call, "group.wait")
        self.unread = partial(call, "topic.count", unread="", folded=True)
        self.synced = partial(call, "topic.sync", timeout_ms=0)
        self.preview_leave = partial(call, "topic.leave", dry_run=True)
        self.leave = partial(call, "topic.leave")

    @property
    def members(self) -> list[Any]:
        return [SimpleNamespace(state=state) for state in self._node.members.get(self.id, {}).values()]

    def set_me(self, me: Json) -> None:
        self._call("topic.join", presence={"state": me})

    def set_name(self, name: str) -> None:
        self.person = self.person or self.people()["person"]
        self.state.set(f"~{self.person}/.kukuri/name", name)

    def invite(self, **terms: object) -> Any:
        return self._call("topic.invite", **terms)["invitation"]

    def approve(self, device: str) -> None:
        self._call("group.approve", endpoint_id=device)

    def set_role(self, person: str, role: str) -> None:
        self._call("group.set_role", endpoint_id=person, role=role)

    def set_expiry(self, hours: int | None, **how: object) -> None:
        self._call("group.set_expiry", hours=hours, **how)

    def signal(self, data: object, key: str) -> None:
        self._call("topic.signal", key=key, payload_b64=to_b64(data))

    def on(self, _event: str, listener: Callable[[Any], object]) -> Callable[[], object]:
        """Listen to signals, and return what ends that."""
        self._node.on_signal = listener
        self._call("topic.handle", signals=True)
        return partial(self._call, "topic.handle", signals=False)

    def set_read_only(self, person: str, read_only: bool) -> None:
        self._call("group.set_read_only", endpoint_id=person, read_only=read_only)

    def remove(self, person: str, **how: object) -> None:
        self._call("group.remove", endpoint_id=person, **how)

    def unhide(self, person: str) -> None:
        self._call("group.unhide", endpoint_id=person)

    def forward(self, member: str, name: str) -> Any:
        opened = self._call("stream.forward", peer=member, alpn=name)
        close = partial(self._node.call, "stream.close", stream=opened["stream"])
        return SimpleNamespace(port=opened["port"], close=close)

    def send(self, data: object, to: str = "") -> Any:
        if to:
            return self._call("topic.send", endpoint_id=to, payload_b64=to_b64(data))
        sent = self._call("topic.publish", payload_b64=to_b64(data), if_busy="wait", if_isolated="queue")
        return sent and SimpleNamespace(id=sent["message_id"])

    def send_private(self, person: str, data: object) -> None:
        self._call("group.send_private", person=person, payload_b64=to_b64(data))

    def edit(self, message_id: str, fields: Json) -> None:
        self._call("topic.edit", message_id=message_id, fields=fields)

    def react(self, message_id: str, emoji: str, on: bool = True) -> None:
        self._call("topic.react", message_id=message_id, emoji=emoji, on=on)

    def retract(self, message_id: str) -> None:
        self._call("topic.retract", message_id=message_id)

    def mark_read(self, mark: str) -> None:
        self._call("topic.mark_read", mark=mark)

    def request(self, member: str, name: str, data: object, timeout_s: int = 30) -> Any:
        params = {"payload_b64": to_b64(data), "timeout_ms": 1000 * timeout_s}
        told = self._call("topic.request", endpoint_id=member, name=name, **params)
        return from_b64(told["payload_b64"])

    def history(self, **params: object) -> list[Any]:
        return [from_b64(one["payload_b64"]) for one in self._call("topic.history", **params)["messages"]]

    def messages(self, **params: object) -> Iterator[Any]:
        cursor = self._call("topic.follow", name="own", **params)["cursor"] if params else self._cursor
        return self._take(cursor)

    def notifications(self) -> Iterator[Any]:
        """Marks can come late, so a host asks about each message before it shows one."""

        def is_unread(message: Any) -> bool:
            self._call("topic.sync", timeout_ms=3000)
            return bool(self.history(around=message.id, limit=1, unread=""))

        loop = self.messages(unread="", folded=True)
        return (message for message in loop if is_unread(message))

    def _take(self, cursor: int) -> Iterator[Any]:
        while True:
            while not self._node.entries.get(cursor):
                self._node.read()
            yield self._node.entries[cursor].popleft()

    def add(self, data: bytes, **params: object) -> Json:
        added = self._call("blob.add", data_b64=b64encode(data).decode(), **params)
        return {name: added[name] for name in ("size", "hash", "ticket")}

    def share(self, data: bytes) -> None:
        self.send({"file": self.add(data)})

    def share_private(self, person: str, data: bytes) -> None:
        self.send_private(person, {"privateFile": self.add(data, for_person=person)})

    def fetch(self, file: Json) -> bytes:
        return b64decode(self._call("blob.get", ticket=file["ticket"])["data_b64"])
