"""Fetches the files of one group that another device holds. Only that device's list lets us skip one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, TypeVar

import anyio
from msgspec.structs import replace

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import BlobCorrupt, DecodeError, SidecarError, SourceChanged
from kukuri_sidecar.rooms.account.giving import FILES_AT_ONCE, PATIENCE_S
from kukuri_sidecar.rooms.account.holdings import split_hashes
from kukuri_sidecar.rooms.account.inventory import Inventory
from kukuri_sidecar.rooms.blobs.progress import RequestId
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.rooms.room_files.questions import asking
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.wire import file_list
from kukuri_sidecar.wire.addr import EndpointAddr, PeerHint
from kukuri_sidecar.wire.blob_request import decode_blob_ticket, encode_blob_ticket, names_collection
from kukuri_sidecar.wire.collection import (
    MAX_HASHES_BYTES,
    MAX_NAMES_BYTES,
    decode_names,
    encode_names,
    top_name,
)
from kukuri_sidecar.wire.file_list import FileList, Holding
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.room_files import Status, name_of

_T = TypeVar("_T")


class Rest(NamedTuple):
    """A new folder with the readable files of another."""

    name: str
    size: int
    hash: str
    ticket: str
    files: int


class Unreadable(NamedTuple):
    """A file that the other device can no longer read. In a folder it has the ``rest``."""

    topic_id: str
    ticket: str
    name: str | None = None
    rest: Rest | None = None


class FileFetch:
    """The files of one group. All groups share the ``places``."""

    def __init__(
        self,
        files: RoomFiles,
        ours: Inventory,
        device: EndpointId,
        request_id: RequestId,
        places: anyio.Semaphore,
    ) -> None:
        self.failure: str | None = None
        self.is_cut_off = False  # True once a file has failed while the device was away.
        self.unreadable: list[Unreadable] = []
        self._files, self._ours, self._topic = files, ours, ours.topic
        self._device, self._request_id, self._places = device, request_id, places
        self._list = FileList()

    async def read_list(self, question: bytes, name: bytes) -> bool:
        """Get the list that the device's answer names, and return whether it has come."""
        with suppress(SidecarError):
            async with asking(self._files.peers, self._topic, self._device, name, wants_data=True) as answer:
                most = file_list.MAX_LISTED_FILES * file_list.ENTRY_BYTES
                if answer.status is Status.HELD and answer.size <= most:
                    data = await answer.read(answer.size)
                    if file_list.name_of_list(data) == name:
                        self._list = FileList(question, data)
                        return True
        return False

    def skipped(self) -> set[bytes]:
        """Return the names of the files of which the device has nothing."""
        return {name for name in self._ours.files if self._list.of(name) == Holding.NOTHING}

    async def run(self, names: Iterable[bytes], on_done: Callable[[], None]) -> None:
        """Fetch these files."""

        async def fetch(name: bytes) -> None:
            if await self._fetch(name):
                on_done()

        await self._each(names, fetch)
        self.unreadable.sort(key=lambda one: (one.ticket, one.name or ""))

    async def _each(self, items: Iterable[_T], fetch: Callable[[_T], Awaitable[object]]) -> None:
        waiting = iter(items)

        async def work() -> None:
            for item in waiting:
                if self.is_cut_off:
                    return
                try:
                    await fetch(item)
                except (SidecarError, DecodeError, OSError) as error:
                    self.failure = error.message if isinstance(error, SidecarError) else "it is damaged"
                    self.is_cut_off |= self._device not in self._files.peers.links.peers

        async with anyio.create_task_group() as tasks:
            for _ in range(FILES_AT_ONCE):
                tasks.start_soon(work)

    async def _fetch(self, name: bytes) -> bool:
        (ticket, lock), holding = self._ours.files[name], self._list.of(name)
        addr, blob_hash = decode_blob_ticket(ticket)
        wanted = Wanted(
            hash=blob_hash,
            ticket_peer=PeerHint(addr.endpoint_id, (), ()),
            peers=[PeerHint(self._device, (), ())],
            asks="only peers"
            if holding in (Holding.READABLE, Holding.UNREADABLE, Holding.SPARE)
            else "peers first",
            topic_id=self._topic.topic_id,
            target=None,
            overwrite=False,
            max_bytes=MAX_BLOB_BYTES,
            timeout_s=PATIENCE_S,
            request_id=self._request_id,
            is_collection=names_collection(ticket),
            lock=lock,
        )
        if holding == Holding.SPARE:  # It must not take the space of the user's own files.
            async with self._places:
                await self._files.blobs.transfers.get(replace(wanted, is_cache=True, is_spare=True))
        elif holding not in (Holding.READABLE, Holding.UNREADABLE):
            await self._get(wanted)
        elif not await self._obtain(wanted):
            if wanted.is_collection:
                return await self._fetch_rest(ticket, wanted)
            self._give_up(ticket)
            return False
        return True

    async def _obtain(self, wanted: Wanted) -> Path | None:
        """Fetch what the device has held. Return None if its copy is lost or damaged, and nobody helps."""
        if not self._is_lost(wanted.hash, is_collection=wanted.is_collection):
            try:
                return await self._get(wanted)
            except (BlobCorrupt, SourceChanged) as error:
                # A keeper's false data or a wrong key says nothing of the device's copy.
                if "providers" not in error.details:
                    raise
        return await self._rescue(wanted)

    async def _rescue(self, wanted: Wanted) -> Path | None:
        """Return what the device cannot read, if we, a keeper or a member who is at hand have it."""
        others = [PeerHint(one, (), ()) for one in self._topic.join.neighbors if one != self._device]
        try:
            return await self._get(replace(wanted, peers=others))
        except SidecarError:
            return None

    async def _fetch_rest(self, ticket: str, folder: Wanted) -> bool:
        """Fetch a folder's files one by one. Return whether all have come; if not, make a new folder."""
        single = replace(folder, is_collection=False)
        hashes = split_hashes(await self._read(replace(single, max_bytes=MAX_HASHES_BYTES)))
        listed = hashes and await self._read(replace(single, hash=hashes[0], max_bytes=MAX_NAMES_BYTES))
        if not listed:
            self._give_up(ticket)
            return False
        files = dict(zip(decode_names(listed, len(hashes) - 1), hashes[1:], strict=True))
        sizes: dict[BlobHash, int] = {}

        async def fetch(one: BlobHash) -> None:
            if path := await self._obtain(replace(single, hash=one)):
                sizes[one] = (await anyio.Path(path).stat()).st_size

        # Thousands may be lost, and the others have just been asked for the whole folder.
        await self._each((one for one in dict.fromkeys(files.values()) if not self._is_lost(one)), fetch)
        kept = {name: one for name, one in files.items() if one in sizes}
        if len(kept) == len(files):
            await self._get(replace(folder, peers=()))  # This puts them together.
            return True
        rest = await self._add_folder(kept, sizes) if kept and not self.failure else None
        topic_id = self._topic.topic_id.hex()
        self.unreadable += [Unreadable(topic_id, ticket, name, rest) for name in files if name not in kept]
        return False

    async def _add_folder(self, files: dict[str, BlobHash], sizes: dict[BlobHash, int]) -> Rest:
        """Return a folder whose files we hold. `blob.get` puts it together."""
        add, topic_id = self._files.blobs.transfers.add, self._topic.topic_id
        names, _ = await add(encode_names(list(files)), topic_id, self._request_id)
        folder, _ = await add(b"".join((names, *files.values())), topic_id, self._request_id)
        ticket = encode_blob_ticket(EndpointAddr(self._files.peers.own_id), folder, is_collection=True)
        size = sum(sizes[one] for one in files.values())
        return Rest(top_name(list(files)) or "", size, folder.hex(), ticket, len(files))

    def _give_up(self, ticket: str) -> None:
        name = self._ours.shared_as.get(ticket)
        self.unreadable.append(Unreadable(self._topic.topic_id.hex(), ticket, name))

    def _is_lost(self, blob_hash: BlobHash, *, is_collection: bool = False) -> bool:
        return self._list.of(name_of(blob_hash, is_collection=is_collection)) == Holding.UNREADABLE

    async def _read(self, wanted: Wanted) -> bytes:
        """Return no bytes for a blob that is lost."""
        return await anyio.Path(path).read_bytes() if (path := await self._obtain(wanted)) else b""

    async def _get(self, wanted: Wanted) -> Path:
        async with self._places:
            return (await self._files.get(wanted)).path
