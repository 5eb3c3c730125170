"""A random life of files in two groups: references move, are forwarded, deleted and restored.

`named_files_can_be_fetched`: a newcomer gets each file that is named at the end, unless its author has
retracted it. What the keeper once had comes from the keeper alone. No store is small enough to evict a file.
`saving_spoils_nothing`: a device still serves a file after an editor has saved over what it had opened.
`the_trash_gives_way_if_that_helps`: not to a video that cannot fit, but to one that can, also after leaving.
`private_files_can_be_fetched`: the receiver gets each one that was not retracted from the keeper alone.
`plain_copies_stay_private`: only its two people have the plain text, and nobody after its retraction.

The seed decides whether the keeper and one member run the last release.
"""

from __future__ import annotations

from base64 import b64decode
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import anyio

from e2e.groups import bring, create, entries, pause, put, synced, texts
from e2e.kept_files import absent, add, fetch, kept, naming, plain_in, save_over, share, share_private
from e2e.private_messages import person
from life.backups import back_up
from peers import released
from peers.sidecar import DEADLINE_S, Json, RpcError, Sidecar, node

ROUNDS, ACTS = 2, 5
REST_S = 5.0  # A retracted file is deleted within this time.
STORE_BYTES = 200_000
MEMBERS = ("ada", "ben", "cy")  # Ada owns both groups, and only the first has a keeper.


@dataclass(eq=False)
class File:
    author: str
    content: bytes
    added: Json
    messages: dict[str, str] = field(default_factory=dict)  # The author of each, by its id.
    is_kept: bool = False
    is_retracted: bool = False


@dataclass(eq=False)
class PrivateFile:
    sender: str
    receiver: str
    content: bytes
    sent: Json
    is_retracted: bool = False


class FileLife:
    def __init__(self, seed: int, folder: Path) -> None:
        self.seed, self.steps, self.faults, self.meetings = seed, [], {}, []
        self._rng, self._folder = Random(seed), folder
        self._hosts: dict[str, Sidecar] = {}
        self._files: list[File] = []
        self._private: list[PrivateFile] = []
        self._older = {who for who, is_so in (("keeper", seed % 2 == 0), ("cy", seed % 3 != 1)) if is_so}
        self._away: set[str] = set()
        self._stack = AsyncExitStack()

    def __str__(self) -> str:
        head = f'seed {self.seed}: make life ARGS="--files --seed {self.seed}"'
        return "\n  ".join([head, *self.steps, str(self.faults)])

    async def live(self) -> FileLife:
        async with self._stack:
            try:
                await self._found()
                for number in range(ROUNDS):
                    await self._round(has_keeper=number % 2 == 1 or self._rng.random() < 0.5)
                await self._judge()
            except (RpcError, AssertionError, TimeoutError) as error:
                self.faults["calls_succeed"] = repr(error)
        return self

    async def _start(self, who: str) -> Sidecar:
        options = {
            "data_dir": str(self._folder / who),
            "config": {"limits": {"blob_store_bytes": STORE_BYTES}},
        }
        run = (released.node if who in self._older else node)(**options)
        self._hosts[who] = await self._stack.enter_async_context(run)
        return self._hosts[who]

    async def _found(self) -> None:
        ada = await self._start("ada")
        self._topic, self._second = await create(ada), await create(ada, "friends")
        await ada.call("topic.join", topic_id=self._topic, free_files=True)
        await bring(ada, self._topic, await self._start("keeper"), "keeper", mirror={})
        for who in MEMBERS[1:]:
            await bring(ada, self._topic, await self._start(who), free_files=True)
            await bring(ada, self._second, self._hosts[who])
        for who in MEMBERS * 2:
            content = self._rng.randbytes(2_000)
            self._files.append(file := File(who, content, await add(self._hosts[who], self._topic, content)))
            await self._act(self._rng.choice([self._send, self._set]), who, file)
            file.is_kept = await kept(self._hosts[who], self._topic, file.added) == "kept"
            assert file.is_kept
        moderated = await share(self._hosts["ben"], self._topic, self._rng.randbytes(2_000))  # for his trash
        await ada.wait("topic.message", message_id=moderated["message_id"])
        await ada.call("topic.retract", topic_id=self._topic, message_id=moderated["message_id"])
        for who in MEMBERS:  # A file that was never named stays, so the largest video never fits.
            await add(self._hosts[who], self._topic, self._rng.randbytes(2_000))
        for _ in range(3):
            await self._share_private(*self._rng.sample(MEMBERS, 2))

    async def _round(self, *, has_keeper: bool) -> None:
        rng = self._rng
        stale, *present = rng.sample(MEMBERS, len(MEMBERS))
        await self._meet(away={stale} if has_keeper else {stale, "keeper"})
        for file in rng.sample(self._files, ACTS):
            who = rng.choice([stale, *present * 3])
            ends = (
                [self._retract] if file.messages else [self._move, self._compact, self._delete, self._delete]
            )
            for act in (*rng.choice([[], [self._edit], [self._forward]]), rng.choice(ends)):
                await self._act(act, who, file)
            if rng.random() < 0.8:
                await self._act(rng.choice([self._send, self._set]), rng.choice([stale, stale, who]), file)
        for private in self._private:
            await self._use_private(private)
        for who in (*MEMBERS, "keeper"):
            if fault := await back_up(self._hosts[who], self._folder / who):
                self.faults.setdefault("backups_can_be_believed", fault)
        await anyio.sleep(REST_S)
        for who in MEMBERS:
            await self._add_video(who)

    async def _meet(self, away: set[str]) -> None:
        self.steps.append(f"away: {sorted(away)}")
        for who in sorted(away - self._away):
            await pause(self._hosts[who], self._topic)
        self._away = away
        present = [host for who, host in self._hosts.items() if who not in away]
        for at, host in enumerate(present):
            await host.call(
                "topic.join", topic_id=self._topic, bootstrap=[one.address for one in present[:at]]
            )
        for host in present:
            await synced(host, self._topic)

    async def _act(self, act, who: str, file: File) -> None:
        """A device that is away acts alone, on what it knew when it left."""
        if doer := await act(who, file):
            self.steps.append(f"{doer}: {act.__name__[1:]} file {self._files.index(file)}")
            await anyio.sleep(self._rng.choice([0, 0.3]))

    async def _send(self, who: str, file: File) -> str:
        if who in self._away:  # A paused room takes values, but no messages.
            return await self._set(who, file)
        sent = await self._hosts[who].publish(self._topic, naming(file.added), if_isolated="queue")
        file.messages[sent["message_id"]] = who
        return who

    async def _set(self, who: str, file: File) -> str:
        await put(self._hosts[who], self._topic, **{f"key{len(self.steps)}": naming(file.added)})
        return who

    async def _keys(self, who: str, file: File) -> dict[str, None]:
        state = await entries(self._hosts[who], self._topic)
        return {key: None for key, value in state.items() if file.added["hash"].encode() in value}

    async def _delete(self, who: str, file: File) -> str | None:
        if keys := await self._keys(who, file):
            await put(self._hosts[who], self._topic, **keys)
        return who if keys else None

    async def _move(self, who: str, file: File) -> str | None:
        if keys := await self._keys(who, file):
            await self._set(who, file)
            await put(self._hosts[who], self._topic, **keys)
        return who if keys else None

    async def _compact(self, who: str, file: File) -> str | None:
        """Move the file to the end of a large album, as an editor does that merges its changes."""
        if keys := await self._keys(who, file):
            album = {f"album{len(self.steps)}": naming([*absent(file.added, 130), file.added])}
            await put(self._hosts[who], self._topic, **album, **keys)
        return who if keys else None

    async def _edit(self, _: str, file: File) -> str | None:
        host, blob_hash = self._hosts[file.author], file.added["hash"]
        try:
            got = await host.call(
                "blob.get", topic_id=self._topic, hash=blob_hash, extension="txt", timeout_ms=500
            )
        except RpcError:
            return None
        save_over(Path(got["path"]))
        if b64decode((await host.call("blob.read", hash=blob_hash))["data_b64"]) != file.content:
            self.faults["saving_spoils_nothing"] = f"file {self._files.index(file)}"
        return file.author

    async def _add_video(self, who: str, *, fits: bool = False) -> None:
        host = self._hosts[who]
        before = await host.call("blob.usage")
        size = STORE_BYTES - (before["stored_bytes"] + before["trash_bytes"] if fits else 1_000)
        try:
            is_right = bool(await add(host, None, bytes(size))) and fits
        except RpcError:
            is_right = not fits and (await host.call("blob.usage"))["trash_bytes"] >= before["trash_bytes"]
        self.steps.append(f"{who}: add a video of {size} bytes, with {before['trash_bytes']} in the trash")
        if not is_right:
            self.faults["the_trash_gives_way_if_that_helps"] = self.steps[-1]

    async def _share_private(self, sender: str, receiver: str) -> None:
        host, content = self._hosts[sender], self._rng.randbytes(2_000)
        sent = await share_private(
            host, self._topic, await person(self._hosts[receiver], self._topic), content
        )
        self.steps.append(f"{sender}: private file {len(self._private)} to {receiver}")
        self._private.append(PrivateFile(sender, receiver, content, sent))
        assert await kept(host, self._topic, sent) == "kept"
        assert await fetch(self._hosts[receiver], self._topic, sent, extension="jpg") == content

    async def _use_private(self, file: PrivateFile) -> None:
        """The receiver may be away, and hear of the retraction only later."""
        if file.is_retracted or file.sender in self._away:
            return
        host = self._hosts[file.sender]
        assert await fetch(host, self._topic, file.sent) == file.content
        if file is not self._private[0] and self._rng.random() < 0.6:
            await host.call("topic.retract", topic_id=self._topic, message_id=file.sent["message_id"])
            self.steps.append(f"{file.sender}: retract private file {self._private.index(file)}")
            file.is_retracted = True

    async def _retract(self, _: str, file: File) -> str | None:
        name, sender = next(iter(file.messages.items()))
        if (who := self._rng.choice(["ada", "ada", sender])) in self._away:
            return None
        try:
            await self._hosts[who].call("topic.retract", topic_id=self._topic, message_id=name)
        except RpcError as error:
            if error.kind != "unknown_message":
                raise
            return None
        del file.messages[name]
        file.is_retracted |= who == sender == file.author
        file.is_kept &= who != sender
        return who

    async def _forward(self, who: str, file: File) -> str | None:
        host = self._hosts[who]
        try:
            got = await host.call("blob.get", topic_id=self._topic, hash=file.added["hash"], timeout_ms=2_000)
        except RpcError:
            return None  # Nobody who is here offers it.
        copy = await host.call("blob.add", topic_id=self._second, path=got["path"], copy=True)
        await host.publish(self._second, naming(copy), if_isolated="queue")
        return who

    async def _judge(self) -> None:
        # The keeper hears the news from members who have no files to give it.
        await self._meet(away={"keeper"})
        ada, new = self._hosts["ada"], await self._start("new")
        for topic in (self._topic, self._second):
            await bring(ada, topic, new)
        await anyio.sleep(REST_S)
        named = [one for one in await self._named(self._topic) if not one.is_retracted]
        await self._fetch(self._second, await self._named(self._second), "in the second group")
        await self._fetch(self._topic, named, "from the members")
        await self._meet(away=set(MEMBERS))
        await self._fetch(self._topic, [one for one in named if one.is_kept], "from the keeper")
        for number, file in enumerate(self._private):
            await self._judge_private(number, file)
        for who in MEMBERS:
            if (await self._hosts[who].call("blob.usage"))["trash_bytes"]:
                await self._hosts[who].call("topic.leave", topic_id=self._topic, discard=True)
                await self._add_video(who, fits=True)

    async def _judge_private(self, number: int, file: PrivateFile) -> None:
        holders = {path.relative_to(self._folder).parts[0] for path in plain_in(self._folder, file.content)}
        if holders - (set() if file.is_retracted else {file.sender, file.receiver}):
            self.faults["plain_copies_stay_private"] = f"private file {number} is at {sorted(holders)}"
        if not file.is_retracted:
            await self._meet(away=set(MEMBERS) - {file.receiver})
            host, content = self._hosts[file.receiver], None
            await host.call("blob.remove", hash=file.sent["hash"])
            with anyio.move_on_after(DEADLINE_S - 1), suppress(RpcError):
                content = await fetch(host, self._topic, file.sent, wait=True)
            self.steps.append(f"{file.receiver}: fetch private file {number}")
            if content != file.content:
                self.faults["private_files_can_be_fetched"] = self.steps[-1]

    async def _named(self, topic: str) -> list[File]:
        new = self._hosts["new"]
        payloads = [*await texts(new, topic), *(await entries(new, topic)).values()]
        return [one for one in self._files if one.added["hash"].encode() in b" ".join(payloads)]

    async def _fetch(self, topic: str, files: list[File], where: str) -> None:
        new = self._hosts["new"]
        for file in files:
            content = None
            with anyio.move_on_after(DEADLINE_S - 1), suppress(RpcError):
                content = await fetch(new, topic, file.added, wait=True)
            self.steps.append(f"new: fetch file {self._files.index(file)} {where}")
            if content != file.content:
                self.faults.setdefault("named_files_can_be_fetched", self.steps[-1])
                break
        await new.call("blob.clear", topic_id=topic)
