"""Whether `blob.add` copies a path into the store, and what it says if the copy does not fit."""

import shutil
from types import SimpleNamespace

import pytest

from kits.handover_kit import pair
from kits.named_rows import table
from kukuri_sidecar.errors import DiskFull, LimitReached
from kukuri_sidecar.rooms.blobs import store
from sim.family import founder
from sim.safe_files import announce, away, back, is_sent, limit
from sim.town.town import in_town

ROSE = bytes(range(200)) * 200
KINDS = ["file", "folder", "collection"]


def source(town, kind):
    """Return a temporary folder, and the params that add it or its file."""
    (folder := town.new_folder() / "album").mkdir()
    (folder / "rose").write_bytes(ROSE)
    path = folder if kind == "folder" else folder / "rose"
    return folder, {"path": str(path), "collection": kind == "collection"}


@pytest.mark.parametrize("kind", KINDS)
@in_town
async def test_a_rooms_file_outlives_its_temporary_original(town, kind):
    ada, ben = await pair(town)
    await away(ben)
    folder, params = source(town, kind)
    file = await announce(ada, await ada.call("blob.add", **params))
    shutil.rmtree(folder)
    assert not await is_sent(ada, 0)
    await back(ben)
    target = town.new_folder() / "got"
    await ben.call("blob.get", ticket=file["ticket"], path=str(target))
    assert (target / "rose" if target.is_dir() else target).read_bytes() == ROSE


@table(
    "has_topic, options, is_copied",
    {
        "in a topic": (True, {}, True),
        "in a topic, with null": (True, {"copy": None}, True),
        "in a topic, told not to": (True, {"copy": False}, False),
        "outside a topic": (False, {}, False),
        "outside a topic, told to": (False, {"copy": True}, True),
    },
)
@in_town
async def test_when_a_path_is_copied(town, has_topic, options, is_copied):
    ada = await founder(town)
    for kind in ("file", "folder"):
        await (ada if has_topic else ada.laptop).call("blob.add", **source(town, kind)[1], **options)
    rows = (await ada.laptop.call("blob.list"))["blobs"]
    assert [one["path"] is None for one in rows] == [is_copied] * 2


@pytest.mark.parametrize("kind", ["file", "folder"])
@pytest.mark.parametrize("error", [LimitReached, DiskFull])
@in_town
async def test_a_copy_that_does_not_fit_names_a_remedy_that_works(town, monkeypatch, kind, error):
    ada, (_, params) = await founder(town), source(town, kind)
    if error is DiskFull:
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=1 << 20, free=30_000))
    else:
        await limit(ada, blob_store_bytes=30_000)
    with pytest.raises(error, match="`copy: false`") as refusal:
        await ada.call("blob.add", **params)
    assert refusal.value.details.get("max") == (30_000 if error is LimitReached else None)
    assert (await ada.call("blob.add", **params, copy=False))["size"] == len(ROSE)


@pytest.mark.parametrize("case", ["bytes", "private", "no copy", "too many"])
@in_town
async def test_that_remedy_is_not_named_where_it_would_not_help(town, monkeypatch, case):
    (ada, ben), (_, params) = await pair(town), source(town, "file")
    if case == "too many":
        monkeypatch.setattr(store, "MAX_BLOBS", 0)
    else:
        await limit(ada, blob_store_bytes=1)
    others = {
        "bytes": {"data_b64": "cm9zZQ=="},
        "private": params | {"for_person": ben.who},
        "no copy": params | {"copy": False},
    }
    with pytest.raises(LimitReached) as refusal:
        await ada.call("blob.add", **others.get(case, params))
    assert "copy" not in refusal.value.message
