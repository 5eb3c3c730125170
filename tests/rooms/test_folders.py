"""What keepers and mirrors use of folders, and the bounds of the store, on a node in this process."""

import json
from contextlib import asynccontextmanager, closing

import anyio
import pytest
from blake3 import blake3

from kits.blob_kit import content
from kits.folder_kit import blobs_of, collection_provider, read_folder, write_folder
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.errors import BlobTooLarge, FileError, LimitReached, UnknownBlob
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.rooms.blobs.folder_transfers import download
from kukuri_sidecar.rooms.blobs.folders import scan, store
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.rpc.methods.values import read_peer
from kukuri_sidecar.wire.blob_request import SIZE_ONLY
from kukuri_sidecar.wire.ids import BlobHash
from node.config.test_live import LOOPBACK

pytestmark = pytest.mark.anyio

FILES = {"a": b"first", "b": content(40_000), "c": b"", "d": b"first", "e": content(300_000)}
BLOBS = blobs_of([(f"d/{name}", data) for name, data in FILES.items()])
BY_HASH = {BlobHash(blake3(blob).digest()): blob for blob in BLOBS}
ROOT = next(iter(BY_HASH))
SIZE = sum(map(len, FILES.values()))


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def running(profile, **config):
    options = NodeOptions(
        data_dir=profile, bundle=ConfigFile("app.json", json.dumps(LOOPBACK | config).encode())
    )
    node = await Node.open(options, lambda _: None)
    async with anyio.create_task_group() as tasks:
        await tasks.start(node.run)
        yield node.blobs.transfers, f"{node.endpoint_id.hex()}@{node.endpoint.bound[0]}"
        tasks.cancel_scope.cancel()


def wanted(target, peers=(), **more):
    fields = {
        "ticket_peer": None,
        "topic_id": None,
        "overwrite": False,
        "request_id": None,
        "max_bytes": SIZE,
    }
    hints = [read_peer(peer, 0) for peer in peers]
    return Wanted(hash=ROOT, peers=hints, target=target, timeout_s=60, is_collection=True, **fields | more)


async def test_a_fallback_supplies_what_no_provider_has(tmp_path):
    asked, false = [], set()

    async def fallback(blob_hash, _most):
        asked.append(BY_HASH[blob_hash])
        (tmp_path / "one").write_bytes(b"false" if BY_HASH[blob_hash] in false else BY_HASH[blob_hash])
        return tmp_path / "one"

    def two_files(index, edges, answer):
        return answer if index < 4 or edges == SIZE_ONLY else None

    async with running(tmp_path / "profile") as (transfers, _):
        async with collection_provider(BLOBS, two_files) as (get, _):
            with pytest.raises(UnknownBlob):
                await transfers.get(wanted(tmp_path / "b", get["peers"]))
        await transfers.get(wanted(tmp_path / "b", fallback=fallback))
        assert (asked, read_folder(tmp_path / "b")) == (BLOBS[:2] + BLOBS[4:], FILES)
        await transfers.remove(ROOT)

        for blob in (BLOBS[0], BLOBS[1], BLOBS[3]):
            false = {blob}
            with pytest.raises(UnknownBlob):
                await transfers.get(wanted(None, fallback=fallback))
        false = set()
        with pytest.raises(BlobTooLarge):
            await transfers.get(wanted(None, fallback=fallback, max_bytes=SIZE - 1))
        got = await transfers.get(wanted(None, fallback=fallback))
        assert (got.size, read_folder(got.path)) == (SIZE, FILES)

        assert transfers.store.blobs_of(ROOT) == [(one, len(blob)) for one, blob in BY_HASH.items()]
        for blob_hash, blob in BY_HASH.items():
            with closing(transfers.store.open(blob_hash)) as source:
                assert source.read(0, source.size) == blob


async def test_a_folder_that_is_held_as_its_blobs_is_served_and_copied(tmp_path):
    async with running(tmp_path / "mirror") as (mirror, address), running(tmp_path / "reader") as (reader, _):
        for blob in BLOBS:
            await mirror.add(blob, None, None)
        await reader.get(wanted(tmp_path / "b", [address]))
        assert (await mirror.get(wanted(tmp_path / "c"))).received_bytes == 0
    assert read_folder(tmp_path / "b") == read_folder(tmp_path / "c") == FILES


async def test_many_gaps_take_several_requests(tmp_path, monkeypatch):
    monkeypatch.setattr(download, "GAPS_PER_REQUEST", 0)
    async with running(tmp_path / "profile") as (transfers, _), collection_provider(BLOBS) as (get, asked):
        await transfers.add(FILES["b"], None, None)
        await transfers.get(wanted(tmp_path / "b", get["peers"]))
    requests = [[index for index, edges in one.selected(6) if edges == (0,)] for one in asked]
    assert ([one for one in requests if one], read_folder(tmp_path / "b")) == (
        [[0, 1], [2], [4, 5, 6]],
        FILES,
    )


@pytest.mark.parametrize(
    ("module", "bound", "needed", "error"),
    [
        (scan, "MAX_ENTRIES", len(FILES) + 1, FileError),
        (scan, "MAX_NAMES_BYTES", len(BLOBS[1]), FileError),
        (scan, "MAX_BLOB_BYTES", SIZE, BlobTooLarge),
        (store, "MAX_FOLDERS", 1, LimitReached),
        (store, "MAX_LISTED_BYTES", len(BLOBS[0] + BLOBS[1]) + 16 * len(FILES), LimitReached),
    ],
)
async def test_adding_has_bounds(tmp_path, monkeypatch, module, bound, needed, error):
    source = write_folder(tmp_path / "d", FILES)
    async with running(tmp_path / "profile") as (transfers, _):
        for more in (1, 0):
            monkeypatch.setattr(module, bound, needed + more)
            await transfers.remove((await transfers.add_folder(source, None, None)).hash)
        monkeypatch.setattr(module, bound, needed - 1)
        with pytest.raises(error):
            await transfers.add_folder(source, None, None)
        assert not list((tmp_path / "profile" / "blobs").iterdir())


async def test_a_full_store_takes_no_folder_but_a_path_does(tmp_path):
    async with running(tmp_path / "profile", limits={"blob_store_bytes": SIZE}) as (transfers, _):
        async with collection_provider(BLOBS) as (get, _):
            with pytest.raises(LimitReached):
                await transfers.get(wanted(None, get["peers"]))
            assert (await transfers.get(wanted(tmp_path / "d", get["peers"]))).is_served
        with pytest.raises(LimitReached):
            await transfers.add_folder(tmp_path / "d", None, None, copy=True)
        assert not transfers.store.unfinished
