"""The ``receive`` command, which downloads the file or folder of a ticket."""

from __future__ import annotations

import argparse
from pathlib import Path

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.rooms.blobs.files import put_in_place, refuse_existing, typed_errors
from kukuri_sidecar.rooms.blobs.long_paths import extended, shown
from kukuri_sidecar.terminal.decoding import UnusableInput, checked_text
from kukuri_sidecar.terminal.host import Host, Json, RpcError
from kukuri_sidecar.terminal.paths import absolute, is_text, reachable
from kukuri_sidecar.terminal.progress_bar import ProgressBar, extent
from kukuri_sidecar.terminal.screen import print_json, warn
from kukuri_sidecar.terminal.session import initialize, options_of, own_options
from kukuri_sidecar.wire.blob_request import decode_blob_ticket, names_collection
from kukuri_sidecar.wire.collection import as_text
from kukuri_sidecar.wire.pasted import clean_id

EXIT_NOT_RECEIVED = 1


def run(arguments: argparse.Namespace) -> int:
    """Download the file; return 1 if no peer supplies it."""
    ticket = clean_id(checked_text(arguments.ticket, "the ticket"))
    try:
        _, blob_hash = decode_blob_ticket(ticket)
    except DecodeError as exc:
        raise UnusableInput(exc.reason) from None
    path = Path(extended(absolute(arguments.path)))
    if path.is_dir() and not names_collection(ticket):
        path /= blob_hash.short()
    is_inside = path.is_dir() and names_collection(ticket)
    folder = path if is_inside else path.parent
    # A name that JSON cannot carry is given at the end.
    name = "" if is_inside else path.name if is_text(path.name) else f"{blob_hash.short()}.received"
    is_renamed = not is_inside and name != path.name
    try:
        with reachable(folder) as reached, typed_errors("write"):
            if is_renamed and not arguments.overwrite:
                refuse_existing(path)
            if (got := _get(arguments, ticket, reached / name, is_inside=is_inside)) is None:
                return EXIT_NOT_RECEIVED
            if is_renamed:
                put_in_place(folder / name, path, overwrite=arguments.overwrite)
    except (RpcError, SidecarError) as exc:
        if exc.kind != "file_exists":
            raise exc if isinstance(exc, RpcError) else UnusableInput(exc.message) from None
        taken = folder / str(exc.details["name"]) if is_inside and "name" in exc.details else path
        advice = (
            "is in the way: name another path"
            if arguments.overwrite
            else "exists: name another path, or pass --overwrite"
        )
        raise UnusableInput(f"{as_text(shown(taken))} {advice}") from None
    got["path"] = as_text(shown(folder / Path(got["path"]).name if is_inside else path))
    if got["mark_lost"]:
        warn("not marked as downloaded: the system will not warn before a received file is run")
    if arguments.json:
        print_json({name: got[name] for name in ("hash", "size", "path", "received_bytes", "files")})
    else:
        warn(f"received {extent(got)}, verified: {got['path']}")
    return 0


def _get(arguments: argparse.Namespace, ticket: str, path: Path, *, is_inside: bool) -> Json | None:
    bar = ProgressBar()

    def on_event(event: Json) -> None:
        if event["type"] == "blob.progress" and event["task"] == "get":
            bar.show(event)

    with Host(own_options(arguments), on_event) as host:
        initialize(host, options_of(arguments))
        host.call("events.subscribe", types=["blob.progress"])
        options = {"overwrite": arguments.overwrite, "max_bytes": MAX_BLOB_BYTES, "peers": arguments.peer}
        try:
            return host.call("blob.get", ticket=ticket, path=str(path), keep_name=is_inside, **options)
        except RpcError as exc:
            if "providers" not in exc.details:
                raise
            bar.clear()
            warn(
                f"kukuri-sidecar receive: {exc}"
                + (f" ({exc.details['name']})" if "name" in exc.details else "")
            )
            return None
        finally:
            bar.clear()
