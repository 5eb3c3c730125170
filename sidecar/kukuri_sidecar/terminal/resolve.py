"""The ``resolve`` command, which looks up an endpoint's addresses with all discovery methods in parallel."""

from __future__ import annotations

import argparse

from kukuri_sidecar.terminal.host import Host, RpcError
from kukuri_sidecar.terminal.screen import console, grid, print_json
from kukuri_sidecar.terminal.session import initialize, options_of, own_options
from kukuri_sidecar.wire.pasted import clean_peer
from kukuri_sidecar.wire.ticket import parse_peer

EXIT_NOT_FOUND = 1


def run(arguments: argparse.Namespace) -> int:
    """Look up the endpoint and print its addresses; return 1 if none are found."""
    screen = console()
    with Host(own_options(arguments)) as host:
        initialize(host, options_of(arguments))
        try:
            found = host.call("discovery.resolve", endpoint_id=arguments.id, until="all")
        except RpcError as exc:
            if exc.kind != "no_addresses":
                raise
            endpoint_id = parse_peer(clean_peer(arguments.id)).endpoint_id.hex()
            found = {"endpoint_id": endpoint_id, "addresses": [], "relay_urls": [], "latency_ms": {}}
            found["source_errors"] = exc.details["source_errors"]
    if arguments.json:
        print_json(found)
        return 0 if found["addresses"] or found["relay_urls"] else EXIT_NOT_FOUND
    table = grid("address", "found by", "after")
    for row in found["addresses"]:
        after_ms = min(found["latency_ms"][source] for source in row["sources"])
        table.add_row(row["address"], ", ".join(row["sources"]), f"{after_ms} ms")
    for url in found["relay_urls"]:
        table.add_row(url, "relay", "")
    if table.row_count:
        screen.print(table)
        return 0
    errors = ", ".join(f"{source}: {kind}" for source, kind in found["source_errors"].items())
    screen.print(f"nobody knows where this endpoint is{f' ({errors})' if errors else ''}")
    return EXIT_NOT_FOUND
