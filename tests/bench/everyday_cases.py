"""The cases of everyday_list.py for the bare, the blocking and the async host, as in everyday_cases.mjs."""

from __future__ import annotations

import asyncio
import inspect
import os
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from everyday_bare import NUMBERS, WINDOW, Bare, Json, from_b64
from kukuri_client import Kukuri, aio

Operation = Callable[[], Any]
TEXT = "The roses by our old gate need more water"
LONGEST_S = 300  # The friend gathers the guests of one host after the other.


def records(size: int) -> list[Json]:
    return [
        {"id": at, "title": "Água for the roses", "done": False, "tags": ["a", "b"]} for at in range(size)
    ]


async def done(result: Any) -> Any:
    """Lets one text serve all three hosts."""
    return await result if inspect.isawaitable(result) else result


def in_turn(*calls: Operation) -> Operation:
    async def operation() -> None:
        for call in calls:
            await done(call())

    return operation


async def take(loop: Any) -> Any:
    return await anext(loop, None) if hasattr(loop, "__anext__") else next(loop, None)


class Cases:
    """Each case prepares its size, and returns what is timed, or None if this host does not offer it."""

    def __init__(self, node: Any, given: Json) -> None:
        self._node, self._friend, self._folder = node, given["friend"], given["folder"]
        self._command, self._config = given["command"], given["config"]
        self._is_bare = isinstance(node, Bare)
        self._endings: list[Operation] = []
        self._crowds: dict[int, tuple[Any, str]] = {}  # They take long to gather, so they stay.
        self._group: Any = None
        self._rooms: list[Any] = []
        self._tasks: list[asyncio.Task[Any]] = []
        self._threads = ThreadPoolExecutor(WINDOW)

    async def enter(self) -> None:
        self._group = await done(self._node.join(self._friend["invitation"]))
        await done(self._group.admitted())

    async def _room(self, **more: object) -> Any:
        name, key = f"room {next(NUMBERS)}", os.urandom(32).hex()
        self._rooms.append(await done(self._node.join(name, key=key, history="forever", state=True, **more)))
        return self._rooms[-1]

    async def _new_group(self) -> Any:
        self._rooms.append(await done(self._node.create(f"group {next(NUMBERS)}", names=True)))
        return self._rooms[-1]

    def _ask(self, name: str, *data: object) -> Any:
        return done(self._group.request(self._friend["id"], name, data, timeout_s=LONGEST_S))

    async def _let_in(self, room: Any, first: int, count: int = 1) -> str:
        """Invite so many of the friend's guests, and return the person of the first."""
        invitation = await done(room.invite(uses=count))
        return str(await self._ask("enter", first, room.id, [invitation] * count))

    async def _crowd(self, size: int) -> tuple[Any, str]:
        """Return a group with so many others, and one of those."""
        if size not in self._crowds:
            room = await done(self._node.create(f"crowd {size}", names=True))
            self._crowds[size] = room, await self._let_in(room, 0, size)
        return self._crowds[size]

    async def _heard(self, size: int) -> tuple[Any, str]:
        """Return a group with so many messages of one guest, and that guest."""
        room = await self._new_group()
        person, loop = await self._let_in(room, 0), room.messages()
        await self._ask("say", room.id, size)
        for _ in range(size):
            await take(loop)
        loop.close()
        return room, person

    async def _account(self, groups: int) -> str:
        for _ in range(groups):
            await self._new_group()
        self._endings.append(partial(self._node.account.leave, discard=True))
        return str(await done(self._node.account.create()))

    async def _visited(self, messages: int) -> Any:
        """Return a group with so many own messages, which the guests leave at the end."""
        room = await self._new_group()
        await self._together([partial(room.send, TEXT)] * messages)
        self._endings.append(partial(self._ask, "quit", room.id))
        return room

    def _new_path(self) -> str:
        return f"{self._folder}.{next(NUMBERS)}"

    def _start(self, profile: str) -> Bare:
        bare = Bare(self._command)
        bare.call("initialize", api_version=1, data_dir=profile, config=self._config)
        return bare

    async def _filled(self, size: int) -> Any:
        state = (await self._room()).state
        for first in range(0, size, 100):
            await done(state.set_many({str(at): TEXT for at in range(first, first + 100)}))
        return state

    def _wait_in(self, loop: Any) -> None:
        if isinstance(self._node, aio.Kukuri):
            self._tasks.append(asyncio.create_task(take(loop)))
        elif isinstance(self._node, Kukuri):
            self._threads.submit(next, loop, None)

    async def _together(self, calls: Iterable[Operation]) -> None:
        if isinstance(self._node, aio.Kukuri):
            await asyncio.gather(*(call() for call in calls))
        elif isinstance(self._node, Kukuri):
            list(self._threads.map(lambda call: call(), calls))
        else:
            self._node.is_pipelined = True
            for call in calls:
                call()
            self._node.is_pipelined = False
            self._node.wait(0)

    async def _stored(self, size: int) -> Any:
        room = await self._room()
        posts = ({"text": f"{TEXT} {at}", "channel": str(at // 10)} for at in range(size))
        await self._together(partial(room.send, post) for post in posts)
        return room

    async def _unsent(self, size: int) -> Any:
        room = await self._room()
        for _ in range(size):
            await done(room.share(os.urandom(100)))
        return room

    async def _beside_rooms(self, size: int) -> None:
        for _ in range(size):
            self._wait_in((await self._room()).messages())

    async def end(self) -> None:
        while self._endings:
            await done(self._endings.pop()())
        while self._rooms:
            await done(self._rooms.pop().leave(discard=True))
        self._tasks.clear()

    async def ping(self, size: int) -> Operation:
        await self._beside_rooms(size)
        return partial(self._node.call, "ping")

    async def send(self, size: int) -> Operation:
        return partial(self._group.send, records(size))

    async def send_beside(self, size: int) -> Operation:
        await self._beside_rooms(size)
        return partial(self._group.send, TEXT)

    async def sends(self, size: int) -> Operation:
        return partial(self._together, [partial(self._group.send, TEXT)] * size)

    async def sends_alone(self, size: int) -> Operation:
        return partial(self._together, [partial((await self._room()).send, TEXT)] * size)

    async def send_private(self, size: int) -> Operation:
        return partial(self._group.send_private, self._friend["person"], records(size))

    async def edit(self, size: int) -> Operation:
        room = await self._stored(size)
        sent = await done(room.send({"text": TEXT}))
        return lambda: room.edit(sent.id, {"text": str(next(NUMBERS))})

    async def hear(self, size: int) -> Operation:
        return self._hearing(size, self._group.messages(), lambda message: message.data)

    def _hearing(self, size: int, loop: Any, data_of: Callable[[Any], object]) -> Operation:
        async def operation() -> None:
            await self._ask("talk", size, last := os.urandom(8).hex())
            while data_of(await take(loop)) != last:
                pass

        self._endings.append(loop.close)
        return operation

    async def past(self, size: int) -> Operation:
        async def operation() -> None:
            loop = room.messages(past=True)
            for _ in range(size):
                await take(loop)
            loop.close()

        room = await self._stored(size)
        return operation

    async def history(self, size: int) -> Operation:
        return partial((await self._stored(size)).history, limit=size)

    async def unread(self, size: int) -> Operation:
        operation: Operation = (await self._stored(size)).unread
        return operation

    async def request(self, size: int) -> Operation:
        return partial(self._group.request, self._friend["id"], "echo", records(size))

    async def put(self, size: int) -> Operation:
        return partial((await self._room()).state.set, "key", records(size))

    async def set_beside(self, size: int) -> Operation:
        room = await self._room()
        for at in range(size):
            await take(watch := room.state.watch(prefix=f"{at}/"))
            self._wait_in(watch)
        return partial(room.state.set, "key", TEXT)

    async def sets(self, size: int) -> Operation:
        room = await self._room()
        return partial(self._together, [partial(room.state.set, str(at), TEXT) for at in range(size)])

    async def get(self, size: int) -> Operation:
        await done((await self.put(size))())
        return partial(self._rooms[-1].state.get, "key")

    async def keys(self, size: int) -> Operation:
        await (await self.sets(size))()
        operation: Operation = self._rooms[-1].state.list
        return operation

    async def add(self, size: int) -> Operation:
        room = await self._room()
        return lambda: room.add(os.urandom(1000 * size))

    async def fetch(self, size: int) -> Operation:
        room = await self._room()
        return partial(room.fetch, await done(room.add(os.urandom(1000 * size))))

    async def receipts(self, size: int) -> Operation:
        room = await self._unsent(size)
        return room.synced if self._is_bare else partial(room.synced, timeout_s=0)

    async def preview(self, size: int) -> Operation:
        operation: Operation = (await self._unsent(size)).preview_leave
        return operation

    async def leave(self, size: int) -> Operation:
        async def operation() -> None:
            await self._room()
            await done(self._rooms.pop().leave(discard=True))

        await self._beside_rooms(size)
        return operation

    async def refuse(self, size: int) -> Operation:
        await self._beside_rooms(size)
        stranger = self._friend["stranger"]
        return in_turn(partial(self._node.refuse, stranger), partial(self._node.unrefuse, stranger))

    async def sends_in_turn(self, size: int) -> Operation:
        return in_turn(*[partial(self._group.send, TEXT)] * size)

    async def send_to(self, size: int) -> Operation:
        return partial(self._group.send, records(size), to=self._friend["id"])

    async def react(self, size: int) -> Operation:
        room = await self._stored(size)
        react = partial(room.react, (await done(room.send({"text": TEXT}))).id, "🌹")
        return in_turn(react, partial(react, False))

    async def retract(self, size: int) -> Operation:
        async def operation() -> None:
            await done(room.retract((await done(room.send(TEXT))).id))

        room = await self._stored(size)
        return operation

    async def folded(self, size: int) -> Operation:
        room = await self._room()
        for _ in range(size):
            sent = await done(room.send({"text": TEXT}))
            await done(room.edit(sent.id, {"text": TEXT.upper()}))
            await done(room.react(sent.id, "🌹"))
        return partial(room.history, limit=size, folded=True)

    async def search(self, size: int) -> Operation:
        return partial((await self._stored(size)).history, search="water 77", folded=True)

    async def channels(self, size: int) -> Operation:
        where = {"channel": [str(at) for at in range(size)]}
        return partial((await self._stored(10 * size)).count, where=where, by="channel")

    async def mark(self, size: int) -> Operation:
        room, _ = await self._heard(size)
        return lambda: room.mark_read(str(next(NUMBERS)))

    async def notifications(self, size: int) -> Operation:
        if self._is_bare:
            return self._hearing(size, self._group.notifications(), lambda one: one.data)
        return self._hearing(size, self._node.notifications(), lambda one: one[1].data)

    async def set_many(self, size: int) -> Operation:
        return partial((await self._room()).state.set_many, {str(at): TEXT for at in range(size)})

    async def watch(self, size: int) -> Operation:
        state = await self._filled(size)
        await take(watch := state.watch(prefix=""))
        return in_turn(lambda: state.set("0", next(NUMBERS)), partial(take, watch))

    async def share_private(self, size: int) -> Operation:
        return lambda: self._group.share_private(self._friend["person"], os.urandom(1000 * size))

    async def stream(self, size: int) -> Operation:
        async def operation() -> None:
            forward = await done(self._group.forward(self._friend["id"], "echo"))
            await self._ask("pump", forward.port, 1000 * size)
            await done(forward.close())

        return operation

    async def create(self, size: int) -> Operation:
        await self._beside_rooms(size)
        return in_turn(self._new_group, lambda: self._rooms.pop().leave(discard=True))

    async def invite(self, size: int) -> Operation:
        room = await self._new_group()
        await in_turn(*[room.invite] * size)()
        operation: Operation = room.invite
        return operation

    async def invitations(self, size: int) -> Operation:
        await self.invite(size)
        operation: Operation = self._rooms[-1].invitations
        return operation

    async def hide(self, size: int) -> Operation:
        room, person = await self._heard(size)
        return in_turn(partial(room.remove, person, hide_messages=True), partial(room.unhide, person))

    async def backup(self, size: int) -> Operation:
        await self._stored(size)
        options = {"unencrypted": True, "overwrite": True, "files": False}
        return partial(self._node.backup, f"{self._folder}.backup", **options)

    async def account(self, size: int) -> Operation:
        await self._account(size)
        operation: Operation = self._node.account.get
        return operation

    async def link(self, size: int) -> Operation:
        account = self._node.account
        return in_turn(partial(account.unlock, await self._account(size)), account.link, account.lock)

    async def settings(self, size: int) -> Operation:
        await self._account(0)
        return partial(self._node.account.settings.set, "key", records(size))

    async def messages_store(self, size: int) -> Operation | None:
        if not self._is_bare:
            return None
        room = await self._stored(size)
        return in_turn(partial(room.send, TEXT), partial(take, room.messages(folded=True)))

    async def unread_store(self, size: int) -> Operation | None:
        if not self._is_bare:
            return None
        room, _ = await self._heard(size)
        return in_turn(partial(self._ask, "say", room.id, 1), partial(take, room.messages()), room.unread)

    async def entries_store(self, size: int) -> Operation | None:
        return await self.watch(size) if self._is_bare else None

    async def table(self, size: int) -> Operation | None:
        """A row of five cells takes six keys."""
        return (await self._filled(6 * size)).list if self._is_bare else None

    async def cell(self, size: int) -> Operation | None:
        return await self.watch(6 * size) if self._is_bare else None

    async def people(self, size: int) -> Operation | None:
        return (await self._crowd(size))[0].people if self._is_bare else None

    async def send_members(self, size: int) -> Operation:
        return partial((await self._crowd(size))[0].send, TEXT)

    async def set_me(self, size: int) -> Operation:
        room, _ = await self._crowd(size)
        return lambda: room.set_me({"typing": next(NUMBERS)})

    async def presence(self, size: int) -> Operation:
        async def operation() -> None:
            await self._ask("wave", room.id, state := {"wave": next(NUMBERS)})
            while sum(one.state == state for one in room.members) < size:
                await done(self._node.call("ping"))

        room, _ = await self._crowd(size)
        return operation

    async def set_name(self, size: int) -> Operation:
        room, _ = await self._crowd(size)
        return lambda: room.set_name(f"Ada {next(NUMBERS)}")

    async def role(self, size: int) -> Operation:
        room, person = await self._crowd(size)
        return in_turn(partial(room.set_role, person, "admin"), partial(room.set_role, person, "member"))

    async def owner(self, size: int) -> Operation:
        room, person = await self._crowd(size)
        return in_turn(partial(room.set_role, person, "owner"), partial(room.set_role, person, "member"))

    async def signal(self, size: int) -> Operation:
        room, _ = await self._crowd(size)
        await self._ask("listen", room.id)
        return lambda: room.signal([next(NUMBERS), 4], key="cursor")

    async def signals(self, size: int) -> Operation:
        async def operation() -> None:
            await self._ask("point", room.id, number := next(NUMBERS))
            while sum(one == number for one in heard.values()) < size:
                await done(self._node.call("ping"))

        (room, _), heard = await self._crowd(size), dict[str, object]()
        self._endings.append(room.on("signal", lambda one: heard.update({one.author: one.data})))
        await operation()  # The members connect at their first signal.
        return operation

    async def expiry(self, size: int) -> Operation:
        room = await self._visited(size)
        return in_turn(partial(room.set_expiry, 24, discard=True), partial(room.set_expiry, None))

    async def read_only(self, size: int) -> Operation:
        room, person = await self._crowd(size)
        return in_turn(partial(room.set_read_only, person, True), partial(room.set_read_only, person, False))

    async def admit(self, size: int) -> Operation:
        async def operation() -> None:
            await done(room.remove(await self._let_in(room, size)))

        room, _ = await self._crowd(size)
        return operation

    async def offline(self, size: int) -> Operation:
        while self._crowds:
            await done(self._crowds.popitem()[1][0].leave(discard=True))
        await self._beside_rooms(size)
        return in_turn(partial(self._node.set_offline, True), partial(self._node.set_offline, False))

    async def send_checked(self, size: int) -> Operation:
        schema = {"messages": lambda data: all(isinstance(one["title"], str) for one in data)}
        return partial((await self._room(schema=schema)).send, records(size))

    async def feed(self, size: int) -> Operation:
        events = await done(self._node.subscribe(types=["topic.message"], topic_ids=[self._group.id]))
        return self._hearing(size, events, lambda event: from_b64(event["payload_b64"]))

    async def password(self, size: int) -> Operation:
        async def operation() -> None:
            room = await done(self._node.join(f"room {next(NUMBERS)}", password=os.urandom(16).hex()))
            await done(room.leave(discard=True))

        await self._beside_rooms(size)
        return operation

    async def provider(self, size: int) -> Operation:
        await self._beside_rooms(size)
        friend, ticket = self._friend["id"], await self._ask("ticket")
        provider = self._node.provide(
            "directory", resolve=lambda asked: [ticket] if asked["endpoint_id"] == friend else []
        )
        self._endings.append((await done(provider)).stop)
        return partial(self._node.call, "discovery.resolve", endpoint_id=friend, sources=["provider"])

    async def backup_command(self, size: int) -> Operation | None:
        def operation() -> None:
            bare = self._start(profile)
            bare.backup(self._new_path(), unencrypted=True)
            bare.close()

        profile, _ = await self._ask("archive", size)
        return operation if self._is_bare else None

    async def restore(self, size: int) -> Operation:
        def bare_restore() -> None:
            bare = Bare(self._command)
            bare.call("profile.restore", path=backup, data_dir=self._new_path())
            bare.close()

        _, backup = await self._ask("archive", size)
        if self._is_bare:
            return bare_restore
        return lambda: self._node.restore(backup, data_dir=self._new_path(), command=self._command)

    async def transfer(self, size: int) -> Operation | None:
        def operation() -> None:
            sender, receiver = self._start(self._new_path()), self._start(self._new_path())
            receiver.call(
                "blob.get", ticket=sender.call("blob.add", path=source)["ticket"], path=self._new_path()
            )
            receiver.close()
            sender.close()

        source = await self._ask("random_file", size)
        return operation if self._is_bare else None

    async def export_key(self, size: int) -> Operation:
        operation: Operation = (await self._crowd(size))[0].export_key
        return operation

    async def diagnose(self, size: int) -> Operation:
        operation: Operation = (await self._crowd(size))[0].diagnose
        return operation

    async def approve(self, size: int) -> Operation:
        async def operation() -> None:
            await done(room.approve(applicant := applicants.pop()))
            await self._ask("await_approval", room.id, applicant)

        room = await self._visited(0)
        applicants = await self._ask("apply", room.id, await done(room.invite(approval=True)), size)
        return operation

    def _catching_up(self, room: Any, invite: Operation) -> Operation:
        async def operation() -> None:
            await self._ask("catch_up", room.id, await done(invite()))

        return operation

    async def keeper(self, size: int) -> Operation:
        room = await self._visited(size)
        return self._catching_up(room, partial(room.invite, role="keeper"))

    async def link_room(self, size: int) -> Operation:
        room = await self._visited(size)
        return self._catching_up(room, room.link)

    async def move(self, size: int) -> Operation:
        """It can run only once. The new device shares files in a group, which the host fetches."""

        async def operation() -> None:
            await self._ask("link_device", device, await done(account.link()), self._rooms[0].id, size)
            assert not (result := await done(account.fetch(device))).incomplete, result
            await done(account.preview_finish_move(device))

        await self._account(1)
        account, device = self._node.account, await self._ask("start_device")
        self._endings += [partial(self._ask, "close_device", device), partial(account.remove, device)]
        return operation
