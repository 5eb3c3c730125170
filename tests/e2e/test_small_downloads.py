"""A download of one group stays in memory until it is verified."""

from base64 import b64encode

import anyio
import pytest
from blake3 import blake3

from e2e.hosts import refused
from kits.blob_kit import content, false_provider
from kukuri_sidecar.wire.bao import GROUP_BYTES
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


async def add(host, data):
    return await host.call("blob.add", data_b64=b64encode(data).decode())


@pytest.fixture(params=["into the store", "to a path"])
def target(request, tmp_path):
    (tmp_path / "out").mkdir()
    return {"path": str(tmp_path / "out" / "thumbnail")} if request.param == "to a path" else {}


def leftovers(folder):
    return [one.name for one in folder.rglob("*") if one.suffix in (".part", ".tree", ".new")]


@pytest.mark.parametrize(("fault", "kind"), [("data", "blob_corrupt"), ("short", "unknown_blob")])
async def test_nothing_of_a_false_or_broken_one_reaches_the_disk(tmp_path, target, fault, kind):
    data = content(GROUP_BYTES)
    get = {"hash": blake3(data).hexdigest(), **target}
    async with (
        node() as honest,
        node(data_dir=str(tmp_path / "reader")) as reader,
        false_provider(data, fault) as (liar, _),
    ):
        await refused(reader, kind, "blob.get", **get, peers=[liar])
        assert not (await reader.call("blob.list"))["blobs"]
        assert not [*leftovers(tmp_path), *(tmp_path / "out").iterdir()]
        await add(honest, data)
        got = await reader.call("blob.get", **get, peers=[liar, honest.address])
        assert await anyio.Path(got["path"]).read_bytes() == data
        assert not leftovers(tmp_path)


async def test_the_limit_of_the_store_applies(tmp_path):
    config = {"limits": {"blob_store_bytes": 1 << 20}}
    async with node() as author, node(config=config, data_dir=str(tmp_path / "reader")) as reader:
        (filler := tmp_path / "filler").write_bytes(content((1 << 20) - GROUP_BYTES))
        await reader.call("blob.add", path=str(filler), copy=True)
        await reader.call("blob.get", ticket=(await add(author, b"it fits"))["ticket"])
        added = await add(author, content(GROUP_BYTES))
        await refused(reader, "limit_reached", "blob.get", ticket=added["ticket"])
        assert not list(tmp_path.rglob(f"{added['hash']}*"))
