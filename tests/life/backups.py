"""The act of a life in which a device is backed up with its files, to the path of its earlier backups.

`backups_can_be_believed`: a sound profile is not called damaged, its earlier backup is kept only after much
was deleted, and a restore has every stored file but the spare copies.
"""

from __future__ import annotations

import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path

from anyio import to_thread

from kits.backup_kit import quiet
from kukuri_sidecar.rooms.backup import writing
from kukuri_sidecar.rooms.backup.contents import _left_out
from kukuri_sidecar.rooms.backup.restoring import restore
from peers.sidecar import Sidecar

_STORED = ("blobs/*.data", "blobs/*.tree", "sealed-files/*/*")
_EVERYDAY = (
    "not encrypted",
    "of the stored files are gone",
    "of the state has been deleted",
    "their own paths",
    "has not fetched them",
)


async def back_up(host: Sidecar, folder: Path) -> str | None:
    """Return what is wrong, if anything. The profile of a release is backed up from outside, as by cron."""
    path, before = folder.with_suffix(".backup"), _stored(folder)
    spares = set(_left_out(folder))
    if host.is_ours:
        warnings = (
            await host.call("profile.backup", path=str(path), files=True, overwrite=True, unencrypted=True)
        )["warnings"]
    else:
        work = partial(
            writing.back_up, folder, path, None, quiet, files=True, overwrite=True, unencrypted=True
        )
        warnings = (await to_thread.run_sync(work)).warnings
    spares |= set(_left_out(folder))
    stayed = before.items() & _stored(folder).items()
    stayed = {one for one in stayed if one[0].partition(".")[0] not in spares}
    with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        warnings += await to_thread.run_sync(restore, path, Path(scratch), None, quiet)
        lacking = sorted(name for name, _ in stayed - _stored(Path(scratch)).items())
    wrong = [one for one in warnings if not any(words in one for words in _EVERYDAY)] + lacking
    return f"the backup of {folder.name}: {wrong}" if wrong else None


def _stored(folder: Path) -> dict[str, bytes]:
    found = {}
    for path in (one for pattern in _STORED for one in folder.glob(pattern)):
        if path.suffix not in (".new", ".part") and ".part." not in path.name:
            with suppress(FileNotFoundError):
                found[path.relative_to(folder).as_posix()] = path.read_bytes()
    return found
