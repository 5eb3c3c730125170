"""``profile-1-rooms`` of release C opens whole with real processes, a week after it was"""

import json
import shutil
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from e2e.groups import invite, reads
from e2e.hosts import refused
from e2e.kept_files import fetch
from peers.launcher import with_wrong_clock
from peers.sidecar import Json, Sidecar, sidecar

pytestmark = pytest.mark.anyio

FIXTURE = Path(__file__).with_name("profile-1-rooms")
WRITTEN_S = json.loads((FIXTURE / "peers.json").read_bytes())["peers"][0]["seen_ms"] / 1000
AHEAD_S = WRITTEN_S + 7 * 86_400 - time.time()  # One offset for all runs keeps their messages in order.
YEAR: Json = {"hours": 8_760, "max_messages": 5_000}
ME: Json = {"name": "Ada"}
TOPICS: dict[str, Json] = {  # the params of `topic.join`, by what the profile has of the topic
    "public": {"topic": "garden", "mode": "signed", "remember": True, "presence": {"state": ME}},
    "private": {"topic": "staff", "password": "correct horse", "remember": True, "presence": {"state": ME}},
    "history only": {"key_hex": bytes(range(32)).hex()},
}
KEPT: Json = {"key_hex": bytes(range(32, 64)).hex()}  # The profile is a keeper of this topic.
SAID = [b"first message", b"second message", b"third message"]
FILES = {"public": b"a file for everybody", "private": b"a file for the staff alone"}


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Path]:
    """A copy with the permissions that git drops, and without the address of a peer that is long gone."""
    folder = shutil.copytree(FIXTURE, tmp_path / "profile", ignore=shutil.ignore_patterns("peers.json"))
    for path in (folder, *folder.rglob("*")):
        path.chmod(0o700 if path.is_dir() else 0o600)
    yield folder
    assert not list(folder.rglob("*.corrupt"))


@asynccontextmanager
async def a_week_later(profile: Path | None = None) -> AsyncIterator[Sidecar]:
    """By then, a history with the default limits would be empty."""
    line = with_wrong_clock(AHEAD_S)
    async with sidecar(line=line) as host:
        answer = await host.initialize(**({"data_dir": str(profile)} if profile else {}))
        assert answer["warnings"] == []
        yield host


async def check_whole(host: Sidecar) -> None:
    """Check the profile through its host and a friend."""
    rows = {row["access"]: row for row in (await host.call("topic.list"))["topics"]}
    names = {access: (row["name"], row["remember"]) for access, row in rows.items()}
    assert names == {"public": ("garden", True), "private": ("staff", True), "keeper": (None, True)}
    ids = {access: rows[access]["topic_id"] for access in ("public", "private")}
    blobs = (await host.call("blob.list"))["blobs"]
    assert [blob["state"] for blob in blobs] == ["complete"] * len(FILES)
    tickets = {blob["size"]: blob["ticket"] for blob in blobs}

    async with a_week_later() as friend:
        await refused(friend, "unknown_blob", "blob.get", ticket=tickets[len(FILES["private"])])
        for access, topic in ids.items():
            await reads(host, topic, *SAID)
            await friend.call("topic.join", invitation=await invite(host, topic), presence={})
            await friend.wait("topic.member", topic_id=topic, endpoint_id=host.endpoint_id, state=ME)
            await reads(friend, topic, *SAID)
            data = FILES[access]
            assert await fetch(friend, topic, {"ticket": tickets[len(data)]}) == data
        await friend.call("topic.join", **KEPT, history=YEAR, bootstrap=[host.address])
        await reads(friend, rows["keeper"]["topic_id"], *SAID)

    joined = await host.call("topic.join", **TOPICS["history only"], history=YEAR)
    await reads(host, joined["topic_id"], *SAID)


async def test_it_opens_whole(profile: Path) -> None:
    async with a_week_later(profile=profile) as ours:
        await check_whole(ours)
