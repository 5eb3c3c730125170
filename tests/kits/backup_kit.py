"""A profile with notes, messages and files, and its nightly backup."""

from pathlib import Path
from random import Random

from e2e import groups
from e2e.kept_files import share
from kukuri_sidecar.node.backup.writing import Written, back_up
from peers.sidecar import Sidecar, named

NOTES, MESSAGES, PICTURES = 300, 6, 4  # The pictures are among the messages. A folder adds two files.


def quiet(done: int, size: int) -> None:
    assert done <= size


async def fill(host: Sidecar, album: Path) -> str:
    """Return the id of a group that frees files and keeps its history forever."""
    topic = await groups.create(host)
    await host.call("topic.join", topic_id=topic, free_files=True, history={"forever": True})
    await put_notes(host, topic, NOTES, b"water the roses")
    for number in range(PICTURES):
        await share(host, topic, Random(number).randbytes(50_000))
    for number in range(MESSAGES - PICTURES):
        await groups.say(host, topic, b"%d" % number)
    await host.call("blob.add", topic_id=topic, path=named(_filled(album)), copy=True)
    return topic


async def put_notes(host: Sidecar, topic: str, count: int, value: bytes | None) -> None:
    for half in (range(0, count, 2), range(1, count, 2)):  # One call takes 256 entries.
        await groups.put(host, topic, **{f"note{number:03}": value for number in half})


def _filled(album: Path) -> Path:
    album.mkdir()
    for name in ("rose", "tulip"):
        (album / name).write_bytes(Random(name).randbytes(50_000))
    return album


def night(folder: Path, password: str | None = None, *, to: str = "backup", **options) -> Written:
    """Back up to a file beside the profile."""
    options = {"report": quiet, "files": True, "overwrite": True} | options
    return back_up(folder, folder.with_name(to), password, **options)
