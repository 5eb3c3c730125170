"""The ``receive`` command, which downloads the file of a ticket."""

from __future__ import annotations

import argparse

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.terminal.decoding import UnusableInput, decode_text
from kukuri_sidecar.terminal.host import Host, Json, RpcError
from kukuri_sidecar.terminal.progress_bar import ProgressBar, absolute, amount
from kukuri_sidecar.terminal.screen import print_json, warn
from kukuri_sidecar.terminal.session import initialize, options_of, own_options
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from kukuri_sidecar.wire.pasted import clean_id

EXIT_NOT_RECEIVED = 1


def run(arguments: argparse.Namespace) -> int:
    """Download the file; return 1 if no peer supplies it."""
    ticket = clean_id(decode_text(arguments.ticket, "the ticket"))
    try:
        _, blob_hash = decode_blob_ticket(ticket)
    except DecodeError as exc:
        raise UnusableInput(exc.reason) from None
    path, bar = absolute(arguments.path), ProgressBar()
    if path.is_dir():
        path /= blob_hash.short()

    def on_event(event: Json) -> None:
        if event["type"] == "blob.progress" and event["task"] == "get":
            bar.show(event)

    with Host(own_options(arguments), on_event) as host:
        initialize(host, options_of(arguments))
        host.call("events.subscribe", types=["blob.progress"])
        options = {"overwrite": arguments.overwrite, "max_bytes": MAX_BLOB_BYTES, "peers": arguments.peer}
        try:
            got = host.call("blob.get", ticket=ticket, path=str(path), **options)
        except RpcError as exc:
            if exc.kind == "file_exists":
                raise UnusableInput(f"{path} exists: name another path, or pass --overwrite") from None
            if "providers" not in exc.details:
                raise
            bar.clear()
            warn(f"kukuri-sidecar receive: {exc}")
            return EXIT_NOT_RECEIVED
        finally:
            bar.clear()
    if arguments.json:
        print_json({name: got[name] for name in ("hash", "size", "path", "received_bytes")})
    else:
        warn(f"received {amount(got['size'])}, verified: {got['path']}")
    return 0
