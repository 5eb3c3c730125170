"""Removes the pins of files that nothing names any more, as ``proto/pins.py`` decides.

It gathers the doubts, takes a last look just before each step, and flushes the room before a deletion.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

import anyio
from anyio import from_thread

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.proto.pins import Doubt, PinKind, Step, decide
from kukuri_sidecar.rooms.room_files import candidates, fetcher
from kukuri_sidecar.rooms.room_files.candidates import Candidate, trash_of
from kukuri_sidecar.rooms.room_files.constants import PAUSE_S, RETRY_S, STEP_PAUSE_S
from kukuri_sidecar.rooms.room_files.following import Following
from kukuri_sidecar.rooms.room_files.references import References
from kukuri_sidecar.rooms.room_files.shelves import Site
from kukuri_sidecar.rooms.room_files.trash import DUE_S, RECHECK_S
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.blobs.store import Need, Store

WAIT_S = 10.0  # A call that needs space waits this long for rooms that are being read or catch up.
FETCHED_S = 2.0  # The host has this long to open a file that it has fetched after its retraction.
EXPIRY_S = 60.0  # Ours: a busy room with ``free_files: "expired"`` looks so often for expired messages.
_GOING = (Step.TRASH, Step.DELETE)
# These end only with news of the file, a join or the passing of hours, so nothing polls for them.
_LASTING = Doubt.CLOSED_STORE | Doubt.REVERTIBLE | Doubt.NAMED_ELSEWHERE | Doubt.DRAFT

_log = logging.getLogger(__name__)


class _Agenda:
    """What is to be looked at in one room."""

    def __init__(self) -> None:
        self.fresh: dict[BlobHash, None] = {}  # Files with news, which may have to leave the trash.
        self.waiting: dict[bytes, None] = {}  # Those that go once a short doubt has ended.
        self.plain: list[BlobHash] = []  # Their plain copies go soon, whatever the room's doubts.
        self.retry_at = self.all_at = self.expiry_at = -inf
        self.trash_changes = -1  # of the index, at the last look
        self.cached_trash: set[bytes] | None = None


class GarbageCollector:
    """One task serves all rooms. A room without news costs one look an hour."""

    def __init__(self, site: Site, following: Following, disk: Disk) -> None:
        self._site, self._index, self._following, self._disk = site, site.index, following, disk
        self._agendas: WeakKeyDictionary[References, _Agenda] = WeakKeyDictionary()
        self._fetched_at: dict[BlobHash, float] = {}
        self._has_store = False
        following.on_followed.connect(self._followed)
        following.on_saved.connect(self._saved)

    async def run(self) -> None:
        """Work until cancelled."""
        following = self._following
        while True:
            await following.news.wait()
            rooms, now = following.take_changed(), anyio.current_time()
            self._fetched_at = {one: at for one, at in self._fetched_at.items() if now < at + FETCHED_S}
            pause_s = PAUSE_S
            for room in rooms:
                try:
                    async with following.lock:
                        await following.step([room])
                        due_at = await self._collect(room)
                    pause_s = STEP_PAUSE_S if room.is_lagging and room.is_behind else pause_s
                except SidecarError as exc:
                    _log.warning("the files of a topic cannot be checked now: %s", exc.message)
                    following.rest(room.topic.topic_id, due_at := anyio.current_time() + RETRY_S)
                    self._agenda(room).all_at = -inf
                topic_id = room.topic.topic_id
                room.topic.context.timer_queue.set((self, topic_id), due_at, partial(self._due, topic_id))
            await anyio.sleep(pause_s)

    async def make_room(self, need: Need) -> bool:
        """Free files that are no longer named, if that can be enough; return whether the store has shrunk."""
        deadline, releases = anyio.current_time() + WAIT_S, self._store.releases
        with suppress(SidecarError):  # The caller reports the full store.
            while anyio.current_time() < deadline:
                async with self._following.lock:
                    is_done = await self._free_for(need)
                if is_done or self._store.releases != releases:
                    break
                await anyio.sleep(PAUSE_S)
        return self._store.releases != releases

    # --- choosing pins -------------------------------------------------------------------------------------

    async def _collect(self, room: References) -> float:
        """Do what is due in a room, and return when to look again."""
        if self._following.rooms.get(room.topic.topic_id) is not room:
            return inf
        agenda, now = self._agenda(room), anyio.current_time()
        is_all = now >= agenda.all_at
        if await room.lapse(is_due=is_all):
            self._following.announce(room, set())
        due_at = await self._note_expiry(room, agenda, is_all=is_all) if room.has_mentions else inf
        is_retry = bool(agenda.waiting) and now >= agenda.retry_at and not room.doubts()
        names, agenda.fresh = [*agenda.fresh, *(agenda.waiting if is_retry else ())], {}
        if is_all:
            agenda.all_at = now + RECHECK_S
        if is_all and room.has_mentions:
            await candidates.tidy_trash(self._index, self._store, room)
            names += candidates.pinned(self._store, room.topic.topic_id.hex())
        for name in names:
            agenda.waiting.pop(name, None)
        pins = await self._cached(room, agenda, is_due=is_all or bool(names)) if room.listing else []
        if hashes := dict.fromkeys(BlobHash(one) for one in names if len(one) == ID_BYTES):
            pins += await candidates.in_store(self._index, self._store, room, hashes)
        if plain := dict.fromkeys((*agenda.plain, *hashes)):
            agenda.plain = await self._erase_plain(room, plain)
            due_at = min(due_at, anyio.current_time() + DUE_S) if agenda.plain else due_at
        if pins:
            agenda.waiting |= dict.fromkeys(await self._carry_out(room, await self._doubts(room, pins), None))
        if names or pins:
            agenda.retry_at = now + DUE_S
            room.grace.cancel(one for one in names if one not in agenda.waiting)
        if agenda.waiting and room.topic.is_open:
            doubts = room.doubts()
            is_stuck = Doubt.UNSOUND in doubts or (doubts & Doubt.CUT_SHORT and not room.topic.join.neighbors)
            due_at = min(due_at, anyio.current_time() + (RETRY_S if is_stuck else DUE_S))
        return min(due_at, agenda.all_at)

    async def _note_expiry(self, room: References, agenda: _Agenda, *, is_all: bool) -> float:
        """Nothing announces that a message has expired. Return when a look that is put off is due."""
        topic, now = room.topic, anyio.current_time()
        is_freed = topic.settings.free_files == "expired"
        if is_all:
            topic_hex = topic.topic_id.hex()
            is_freed |= bool(agenda.cached_trash) or any(
                held.has(topic_hex, PinKind.SPARE) for _, held in self._store.records(topic_hex)
            )
        if not (is_freed and room.is_saved):
            return inf
        if now < agenda.expiry_at and not is_all:
            return agenda.expiry_at
        agenda.expiry_at = now + EXPIRY_S
        await room.expire(only_old=not is_all)
        self._following.announce(room, set())
        return inf

    async def _cached(self, room: References, agenda: _Agenda, *, is_due: bool) -> list[Candidate]:
        """Hide what the index has put into the trash, and return those of its pins whose time is up."""
        index, topic, changes = self._index, room.topic, self._index.trash.changes
        if changes == agenda.trash_changes and not is_due:
            return []
        trash = await index.run(index.trash.look, topic.topic_id)
        if trash.keys() != agenda.cached_trash and (listing := room.listing):
            if topic.access.name != "keeper" and (trash or agenda.cached_trash or listing.is_fetching):
                await self._site.cache.hide(topic.topic_id, trash)
            if trash or agenda.cached_trash:
                listing.trash_changed()
            agenda.cached_trash = set(trash)
        agenda.trash_changes = changes
        is_keeper = self._site.is_keeper(topic) or topic.access.name == "keeper"
        return candidates.overdue_in_index(trash, PinKind.KEPT if is_keeper else PinKind.MIRRORED)

    async def _free_for(self, need: Need) -> bool:
        """Return False if it is worth trying again soon."""
        store, following = self._store, self._following
        await following.step(following.with_mentions)
        plans: dict[References, dict[Candidate, Doubt]] = {}
        is_done = True
        for room in following.with_mentions:
            policy, topic = room.topic.settings.free_files, room.topic.topic_id.hex()
            if policy is False or not room.is_sound or topic not in store.used_in:
                continue
            if policy == "expired":
                await room.expire(only_old=False)
                following.announce(room, set())
            ended = [
                one for one in await room.mentions.run(room.mentions.ended) if store.counts_for(need, one)
            ]
            pins = await candidates.in_store(self._index, store, room, ended)
            pins = [one for one in pins if one.facts.kind in PinKind.HOSTS]
            pins = [one for one in pins if _step(room, one, Doubt.NONE, need) is Step.DELETE]
            if room.doubts() & ~Doubt.CUT_SHORT:
                is_done &= not (policy or pins)
            elif pins:
                plans[room] = await self._doubts(room, pins, need)
        freeable: dict[BlobHash, set[str]] = {}
        for room, plan in plans.items():
            for one in (one for one, doubts in plan.items() if not doubts & _LASTING):
                freeable.setdefault(one.hash, set()).add(room.topic.topic_id.hex())
        if not await self._site.blobs.transfers.thread.run(store.begin_freeing, need, freeable):
            return is_done
        for is_added in (False, True):
            for room, plan in plans.items():
                chosen = [one for one in plan if (one.facts.kind is PinKind.ADDED) == is_added]
                chosen.sort(key=lambda one: one.hash in self._fetched_at)
                is_done &= not await self._carry_out(room, {one: plan[one] for one in chosen}, need)
        return is_done or store.meets(need)

    # --- being sure ----------------------------------------------------------------------------------------

    async def _doubts(
        self, room: References, pins: Collection[Candidate], need: Need | None = None
    ) -> dict[Candidate, Doubt]:
        """Return the doubts about each pin. The costly ones are looked for only where they decide."""
        doubts = {one: Doubt.DRAFT if one.is_draft else Doubt.NONE for one in pins}

        def going() -> list[Candidate]:
            return [one for one in doubts if _step(room, one, doubts[one], need) in _GOING]

        def add(doubt: Doubt, hashes: Collection[BlobHash] | None = None) -> None:
            doubts.update(
                {one: doubts[one] | doubt for one in doubts if hashes is None or one.hash in hashes}
            )

        asked = {*going(), *(one for one in pins if one.facts.is_trashed and one.facts.cause)}
        if hashes := [one.hash for one in asked if one.facts.kind is not PinKind.KEPT and room.has_mentions]:
            add(Doubt.NAMED_ELSEWHERE, await self._named_elsewhere(room, sorted(hashes)))
        add(room.doubts())
        if going() and await room.has_closed_store(self._disk.profile):
            add(Doubt.CLOSED_STORE)
        if going():
            add(Doubt.REVERTIBLE, await room.revertible())
        now = anyio.current_time()
        room.grace.begin((one.name for one in going()), now)
        for one in doubts:
            doubts[one] |= Doubt.RECENT if room.grace.is_waiting(one.name, now) else Doubt.NONE
        return doubts

    async def _named_elsewhere(self, room: References, hashes: list[BlobHash]) -> set[BlobHash]:
        """Return the files that another room names without holding them, or this one unseen by a mirror."""
        # Saving news here would hide it from the last look at the pins that are already chosen.
        self._following.follow_all()
        mentions = room.mentions
        # A public file is also served to the rooms into which others have passed its ticket on.
        elsewhere = await mentions.run(mentions.elsewhere, hashes, room.topic.keys is not None)
        named = set(hashes).difference(await mentions.run(mentions.unnamed, hashes))
        return named | {one for one, topics in elsewhere.items() if topics - self._store.topics_of(one)}

    def _last_look(self, room: References, one: Candidate, step: Step, need: Need | None) -> bool:
        """Return whether a step is still right. The store's thread, and so any new pin, waits for this."""
        doubts = room.doubts()
        rooms = self._following.with_mentions if room.has_mentions else []
        if not all(other.is_read() for other in rooms if other.has_unsaved):
            doubts |= Doubt.UNREAD
        if any(other.has_news_of(one.name) for other in (room, *rooms)):
            doubts |= Doubt.UNREAD
        is_fetching = room.topic.access.name != "keeper" and self._site.blobs.transfers.is_fetching(one.hash)
        if is_fetching or (need is None and one.hash in self._fetched_at):
            doubts |= Doubt.IN_USE
        return _step(room, one, doubts, need) is step

    # --- taking the steps ----------------------------------------------------------------------------------

    async def _carry_out(
        self, room: References, plan: Mapping[Candidate, Doubt], need: Need | None
    ) -> list[bytes]:
        """Return the names of the pins that must be tried again soon."""
        steps = {one: _step(room, one, doubts, need) for one, doubts in plan.items()}
        if any(step in _GOING for step in steps.values()):
            for other in self._following.with_mentions if room.has_mentions else ():
                other.verify()
        if Step.DELETE in steps.values() and not (need and self._store.meets(need)):
            for copy in room.copies.values():  # A power cut must not bring back a value whose file is gone.
                await copy.settle()
                await copy.flush()
        waiting: list[bytes] = []
        for one, step in steps.items():
            if need and self._store.meets(need):
                break
            if step is Step.RESTORE:
                await self._restore(room, one)
            elif (
                step is Step.WAIT and one.facts.kind in PinKind.CACHED and Doubt.NAMED_ELSEWHERE in plan[one]
            ):
                # What ends the other reference decides anew whether it gets its time in the trash.
                await self._index.run(self._index.trash.renew, room.topic.topic_id, one.name)
            elif step is Step.WAIT:
                waiting += [] if plan[one] & _LASTING else [one.name]
            elif step in _GOING and not await self._remove(room, one, step, need):
                waiting.append(one.name)
        return waiting

    async def _remove(self, room: References, one: Candidate, step: Step, need: Need | None) -> bool:
        """Delete a pin or put it into the trash. Return False if the last look has forbidden it."""
        site, index, topic, kind = self._site, self._index, room.topic, one.facts.kind
        if not self._last_look(room, one, step, need):
            return False
        if kind in PinKind.CACHED:
            if step is Step.TRASH:
                await index.run(index.give_up, topic.topic_id, one.listed_as)
                self._following.wake(topic.topic_id)
            else:
                await fetcher.remove(site, await index.run(index.discard, topic.topic_id, one.listed_as))
            return True
        store, run, topic_hex = self._store, site.blobs.transfers.thread.run, topic.topic_id.hex()
        kinds = PinKind.SPARE if kind is PinKind.SPARE else PinKind.HOSTS
        may_go = partial(from_thread.run_sync, self._last_look, room, one, step, need)
        if step is Step.TRASH:
            await index.run(index.trash.put, trash_of(room, kind), one.hash)
            is_done = await run(store.throw_away, one.hash, topic_hex, kinds, may_go)
        else:
            # A spare copy that the host has opened is an ordinary file, and goes as one.
            is_done = await run(store.release, one.hash, topic_hex, kinds | PinKind.SPARE, may_go)
        if is_done and kinds is PinKind.HOSTS and not (topic.settings.mirror_bytes or site.is_keeper(topic)):
            await run(
                store.remove, one.hash, topic_hex, PinKind.CACHED
            )  # No mirror judges that pin any more.
        return is_done

    async def _restore(self, room: References, one: Candidate) -> None:
        kinds = PinKind.SPARE if one.facts.kind is PinKind.SPARE else PinKind.HOSTS
        thread, topic = self._site.blobs.transfers.thread, room.topic.topic_id.hex()
        await thread.run(self._store.set_trash, one.hash, topic, kinds, False)
        await self._index.run(self._index.trash.take, trash_of(room, kinds), one.hash)

    async def _erase_plain(self, room: References, hashes: Iterable[BlobHash]) -> list[BlobHash]:
        """Erase the plain copies of private files that are not named. Return those to try again soon.

        The store keeps the blob, from which a copy is made anew, so this needs no certainty.
        """
        store, topic = self._store, room.topic.topic_id.hex()
        private = [one for one in hashes if store.is_encrypted(one) and topic in store.topics_of(one)]
        if not (private and room.is_read()):
            return private
        waiting = []
        for one in await room.mentions.run(room.mentions.unnamed, private):
            if one in self._fetched_at or room.has_news_of(one):
                waiting.append(one)
            else:
                await self._site.blobs.transfers.thread.run(store.erase_copies, one)
        return waiting

    # --- news ----------------------------------------------------------------------------------------------

    @property
    def _store(self) -> Store:
        return self._site.blobs.transfers.store

    def _agenda(self, room: References) -> _Agenda:
        return self._agendas.setdefault(room, _Agenda())

    def _followed(self, room: References) -> None:
        self._agenda(room).all_at = -inf
        # A node that only keeps sealed files, or tells keepers, loads no store.
        if room.has_mentions and not self._has_store:
            self._has_store, transfers = True, self._site.blobs.transfers
            self._site.blobs.on_available.connect(self._obtained)
            transfers.on_added.connect(self._added)
            transfers.on_interrupted.connect(lambda _, blob_hash: self._look_at([blob_hash]))
            transfers.thread.make_room = self.make_room

    def _saved(self, named: set[BlobHash], ended: set[BlobHash]) -> None:
        trashed = (one for one in named if any(pin.is_trashed for pin in self._store.pins_of(one)))
        self._look_at(sorted({*ended, *trashed}))

    def _look_at(self, hashes: Collection[BlobHash]) -> None:
        """Tell each room that holds one of these files, as it may be keeping it only for another room."""
        store = self._store
        pins = [(one, pin) for one in hashes for pin in store.pins_of(one)]
        pins += [(one, pin) for one, pin in store.partial_pins() if one in hashes] if hashes else ()
        for one, pin in pins:
            room = self._following.rooms.get(TopicId.from_hex(pin.topic)) if pin.topic else None
            if room and room.has_mentions:
                self._agenda(room).fresh[one] = None
                self._following.wake(room.topic.topic_id)

    def _added(self, topic_id: TopicId, blob_hash: BlobHash) -> None:
        if (room := self._following.rooms.get(topic_id)) and room.has_mentions:
            room.added(blob_hash)
            self._fetched_at.pop(blob_hash, None)

    def _obtained(self, _: TopicId, blob_hash: BlobHash) -> None:
        """Its message may have been retracted during the download."""
        self._fetched_at[blob_hash] = anyio.current_time()
        self._look_at([blob_hash])

    def _due(self, topic_id: TopicId, _: float) -> None:
        self._following.wake(topic_id)


def _step(room: References, one: Candidate, doubts: Doubt, need: Need | None) -> Step:
    return decide(one.facts, room.topic.settings.free_files, doubts, for_space=need is not None)
