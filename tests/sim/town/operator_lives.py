"""A keeper's operator has bad days. What was called sent or kept must still reach a member who was away."""

import shutil
from asyncio import sleep
from contextlib import ExitStack
from unittest.mock import patch

import pytest

from e2e.groups import invite, say, texts
from e2e.kept_files import fetch, kept, share
from kits.operator_kit import MEASURE_S, copy_of, hurry, lose_table, unwritable
from kukuri_sidecar.assembly.servers import enrolled, expiry
from kukuri_sidecar.rooms.groups.warnings import KEEPERS_FILES
from peers.sidecar import RpcError
from sim.town.keeper import serve
from sim.town.keeper_lives import PAUSES_S, Life, User, first_complaints
from sim.town.loop import RUNNING
from sim.town.system import full_disk
from sim.town.town import run

BAD_DAYS = (
    "full_disk",
    "older_copy",
    "lost_table",
    "replaced",
    "replaced_in_haste",
    "expired",
    "visited",
    "typos",
)
DAY_S, EXPIRE_DAYS = 2 * MEASURE_S, 2
# Each typo has the wrong unit or lacks digits, and would erase a file of ``PHOTO_BYTES``.
MEANT = {"quota": 256 << 20, "files_bytes": 100 << 20, "expire": 365}
TYPOS = {"quota": 256 << 10, "files_bytes": 100 << 10, "expire": 3}
PHOTO_BYTES = 140_000


class OperatorLife(Life):
    """Ada is the admin, and opens no file. Ben and Cem take turns to write and to read, each alone."""

    async def begin(self):
        self.current = [await self._new_keeper() for _ in range(self.copies)]
        self.users = [User(name, await self._new_computer()) for name in ("Ada", "Ben", "Cem")]
        self.ada, self.author, self.reader = self.users
        self.texts, self.files = [], []  # What the apps have promised since the last bad day.
        self.last_day = None
        await self._found_group()

    async def live(self, days):
        for day in days:
            keeper = self.rng.choice(self.current)
            self.note(day, keeper.name)
            await getattr(self, day)(keeper)
            await self._read(self.groups)
            self.last_day = day
            self.author, self.reader, self.texts, self.files = self.reader, self.author, [], []

    # --- the bad days --------------------------------------------------------------------------------------

    async def full_disk(self, keeper):
        await self._write()
        usage = shutil.disk_usage

        def is_its_turn():
            return getattr(RUNNING.get(), "laptop", None) is keeper.laptop

        with ExitStack() as stack:
            stack.enter_context(full_disk(keeper.laptop))
            stack.enter_context(unwritable("table", while_=is_its_turn))
            stack.enter_context(
                patch("shutil.disk_usage", lambda path: (1, 1, 0) if is_its_turn() else usage(path))
            )
            await self._write(is_sure=False)
            await sleep(MEASURE_S)
            await keeper.laptop.kill()
            await keeper.start()
            await self._write(is_sure=False)
            await keeper.laptop.kill()
        await keeper.start()

    async def older_copy(self, keeper):
        """What the copy overwrites is left only on the author's device, as the manual says."""
        await keeper.laptop.quit()
        lay_over = copy_of(keeper)
        await keeper.start()
        await self._found_group()
        await self._write()
        await self._stop(keeper)
        lay_over()
        await keeper.start()
        await self._read(self.groups[-1:])
        await self._author_returns()

    async def lost_table(self, keeper):
        """A member offers a group only to a keeper that its log lists, so the reader has heard of a move."""
        if self.last_day in ("replaced", "replaced_in_haste"):
            await self._alone(self.reader)
            await sleep(60)
        await self._write()
        await self._stop(keeper)
        lose_table(keeper)
        await keeper.start()

    async def replaced(self, old, *, is_hasty=False):
        await self._write()
        self.current[self.current.index(old)] = new = await self._new_keeper()
        if not is_hasty:
            await new.laptop.quit()
            new.config = {"former_keepers": [old.address]}
            await new.start()
        await self._alone(self.ada)
        await self.check(reads_notes=False)
        await sleep(10)
        if not is_hasty:
            assert new.laptop.sidecar.node.room_files.wanted_count == 0
        for group in self.groups:
            result = await self.ada.host.call("group.remove", topic_id=group.id, endpoint_id=old.laptop.id)
            if is_hasty and KEEPERS_FILES in (result["note"] or ""):
                self.files = [one for one in self.files if one[0] is not group]
                self.seen["a warning of files"] += 1
        await sleep(5)
        await old.laptop.kill()

    async def replaced_in_haste(self, old):
        """The operator has not named the old keeper at the new one."""
        await self.replaced(old, is_hasty=True)

    async def expired(self, keeper, *, is_visited=False):
        """Only a group that nobody visits is erased, with a warning, and its members bring it back."""
        await self._write()
        await self._restart(keeper, expire=EXPIRE_DAYS)
        stranger = await self._new_computer()  # A keeper that nobody reaches counts no days.
        await stranger.call("peer.connect", peer=keeper.address)
        with patch.object(enrolled._log, "warning") as warning:
            await (self._alone(self.ada) if is_visited else sleep(0))
            await sleep((EXPIRE_DAYS + 2) * DAY_S)
        await stranger.laptop.quit()
        await self._restart(keeper, expire=None)
        erased = [one for one in warning.call_args_list if "is erased" in one.args[0]]
        # With two copies, the operator's room of the typos is also enrolled at the other keeper.
        ours = [one for one in self.groups if any(one.id.startswith(call.args[1]) for call in erased)]
        assert not erased if is_visited else ours == self.groups, self.told
        if erased:
            await self._author_returns()

    async def visited(self, keeper):
        await self.expired(keeper, is_visited=True)

    async def typos(self, keeper):
        """`--files` limits only the operator's own rooms, so this day has one."""
        await self._alone(*self.users)
        await self._create(self.users, keeper=False)
        own = self.groups[-1]
        line = await invite(self.ada.host, own.id, role="keeper")

        async def restart(**options):
            await self._stop(keeper)
            return await serve(keeper.laptop, line, enrol=True, **options)

        await restart(**MEANT, lower={"expire": MEANT["expire"]})
        await sleep(15)
        await self._write(is_sure=False, size_bytes=PHOTO_BYTES)
        assert len(self.files) == len(self.texts) == len(self.groups), self.told
        stranger = await self._new_computer()
        for _ in range(2):
            served = await restart(**TYPOS)
            await stranger.call("peer.connect", peer=keeper.address)
            await sleep(5 * DAY_S)
        await stranger.laptop.quit()
        await self._read(self.groups)
        assert {*served._keeper.problems()} == {"lower-quota", "lower-files", "lower-expire"}
        self.groups.remove(own)
        await self._restart(keeper, expire=None)

    async def _stop(self, keeper):
        await self.rng.choice((keeper.laptop.quit, keeper.laptop.kill))()

    async def _restart(self, keeper, expire):
        await keeper.laptop.quit()
        keeper.expire = expire
        await keeper.start()

    # --- the users -----------------------------------------------------------------------------------------

    async def _alone(self, *users):
        """Leave only these online. They start anew, with the latest update of the app."""
        for user in self._online(self.users):
            await user.host.laptop.quit()
        await self._return(users)

    async def _found_group(self):
        await self._alone(*self.users)
        await self._create(self.users)
        await self.check(reads_notes=False)

    async def _write(self, *, is_sure=True, size_bytes=2_000):
        """Note what is called sent or kept. Unless the keeper is in trouble, that must be everything."""
        await self._alone(self.author)
        host = self.author.host
        if is_sure:
            await self.check(reads_notes=False)
        for group in self.groups:
            text, data = self.rng.randbytes(8), self.rng.randbytes(size_bytes)
            await say(host, group.id, text)
            file = await share(host, group.id, data)
            synced = await host.call("topic.sync", topic_id=group.id, sent=True, timeout_ms=8_000)
            is_kept = await kept(host, group.id, file, 8_000) == "kept"
            assert not is_sure or (is_kept and not synced["unsent"]), self.told
            self.texts += [(group, text)] * (not synced["unsent"])
            self.files += [(group, file, data)] * is_kept
        await sleep(2)
        await self._alone()

    async def _author_returns(self):
        await self._alone(self.author)
        await self.check(reads_notes=False)
        await sleep(30)

    async def _read(self, groups):
        await self._alone(self.reader)
        host = self.reader.host

        async def complaints():
            for group in groups:
                has = await texts(host, group.id)
                if any(one is group and text not in has for one, text in self.texts):
                    yield f"gone: a message that was sent in {group.name}"
                    continue
                for _, file, data in [one for one in self.files if one[0] is group]:
                    try:
                        assert await fetch(host, group.id, file, timeout_ms=5_000) == data
                        self.seen["a file fetched"] += 1
                    except RpcError:
                        yield f"gone: a file that was kept in {group.name}"

        self.broken += await first_complaints(complaints, PAUSES_S[:6])
        self._judge()
        self.seen["a message read"] += len(self.texts)


def tell(seed, days=None):
    """Live through these bad days, or all in a random order. Odd seeds have two copies."""

    async def story(town):
        life = OperatorLife(town, copies=1 + seed % 2)
        with pytest.MonkeyPatch.context() as timers:
            hurry(timers)
            timers.setattr(expiry, "DAY_S", DAY_S)
            await life.begin()
            await life.live(days or town.rng.sample(BAD_DAYS, len(BAD_DAYS)))
        return +life.seen

    return run(story, seed)
