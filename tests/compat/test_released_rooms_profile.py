"""A profile of the release with rooms opens whole in ours, and afterwards in that release again.

``write_rooms_profile`` says how it was made.
"""

import json
import shutil
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from compat import write_rooms_profile as written
from compat.rooms_kit import fetch, invite, share, stored
from e2e.hosts import refused
from peers import released
from peers.launcher import with_wrong_clock
from peers.sidecar import ROOT, Sidecar, sidecar

pytestmark = pytest.mark.anyio

FIXTURE = Path(__file__).with_name("profile-1-rooms")
WRITTEN_S = json.loads((FIXTURE / "peers.json").read_bytes())["peers"][0]["seen_ms"] / 1000
AHEAD_S = WRITTEN_S + 7 * 86_400 - time.time()  # One offset for all runs keeps their messages in order.


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Path]:
    """A copy with the permissions that git drops, and without the address of a peer that is long gone."""
    folder = shutil.copytree(FIXTURE, tmp_path / "profile", ignore=shutil.ignore_patterns("peers.json"))
    for path in (folder, *folder.rglob("*")):
        path.chmod(0o700 if path.is_dir() else 0o600)
    yield folder
    assert not list(folder.rglob("*.corrupt"))


@asynccontextmanager
async def a_week_later(root: Path = ROOT, profile: Path | None = None) -> AsyncIterator[Sidecar]:
    """By then, a history with the default limits would be empty."""
    line = with_wrong_clock(AHEAD_S)
    async with sidecar(line=line, env={"PYTHONPATH": released.python_path(root)}) as host:
        host.is_ours = root == ROOT
        answer = await host.initialize(**({"data_dir": str(profile)} if profile else {}))
        assert answer["warnings"] == []
        yield host


async def check_whole(host: Sidecar, said: list[bytes], files: int) -> None:
    """Check the profile through its host and a friend."""
    rows = {row["access"]: row for row in (await host.call("topic.list"))["topics"]}
    names = {access: (row["name"], row["remember"]) for access, row in rows.items()}
    assert names == {"public": ("garden", True), "private": ("staff", True), "keeper": (None, True)}
    ids = {access: rows[access]["topic_id"] for access in ("public", "private")}
    blobs = (await host.call("blob.list"))["blobs"]
    assert [blob["state"] for blob in blobs] == ["complete"] * files
    tickets = {blob["size"]: blob["ticket"] for blob in blobs}

    async with a_week_later() as friend:
        await refused(friend, "unknown_blob", "blob.get", ticket=tickets[len(written.FILES["private"])])
        for access, topic in ids.items():
            assert await stored(host, topic) == said
            await friend.call("topic.join", invitation=await invite(host, topic), presence={})
            await friend.wait("topic.member", topic_id=topic, endpoint_id=host.endpoint_id, state=written.ME)
            assert await stored(friend, topic, len(said)) == said
            data = written.FILES[access]
            assert await fetch(friend, topic, tickets[len(data)]) == data
        await friend.call("topic.join", **written.KEPT, history=written.YEAR, bootstrap=[host.address])
        assert await stored(friend, rows["keeper"]["topic_id"], 3) == written.SAID

    joined = await host.call("topic.join", **written.TOPICS["history only"], history=written.YEAR)
    assert await stored(host, joined["topic_id"]) == said


async def test_it_opens_whole(profile: Path) -> None:
    async with a_week_later(profile=profile) as ours:
        await check_whole(ours, written.SAID, files=2)


@pytest.mark.long
async def test_a_run_of_the_release_in_between_destroys_nothing(profile: Path) -> None:
    async with a_week_later(profile=profile) as ours:
        for params in written.TOPICS.values():
            topic = (await ours.call("topic.join", **params, history=written.YEAR))["topic_id"]
            await ours.publish(topic, b"fourth message", if_isolated="queue")
        await share(ours, topic, b"a new file")
    async with a_week_later(released.folder_of(released.THIRD), profile) as old:
        assert old.endpoint_id == ours.endpoint_id
        rows = (await old.call("topic.list"))["topics"]
        assert {row["access"] for row in rows} == {"public", "private", "keeper"}
        assert len((await old.call("blob.list"))["blobs"]) == 3
        for params in written.TOPICS.values():
            topic = (await old.call("topic.join", **params, history=written.YEAR))["topic_id"]
            assert await stored(old, topic) == [], "it does not read history files of version 2"
            await old.publish(topic, b"fifth message", if_isolated="queue")
    async with a_week_later(profile=profile) as ours:
        await check_whole(ours, [*written.SAID, b"fourth message", b"fifth message"], files=3)
