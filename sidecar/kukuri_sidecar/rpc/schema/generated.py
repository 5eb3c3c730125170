"""Writes and checks the generated files in ``rpc-schema/``."""

from __future__ import annotations

from pathlib import Path

import msgspec

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.rpc.methods import contract
from kukuri_sidecar.rpc.schema.document import Json, openrpc, read_if_present
from kukuri_sidecar.rpc.schema.python_stub import stub
from kukuri_sidecar.rpc.schema.reference import reference
from kukuri_sidecar.rpc.schema.typescript import declarations


def files(directory: Path | None = None) -> dict[str, bytes]:
    """Generate the files of ``rpc-schema/`` and return their contents, keyed by file name.

    The API reference takes its examples from ``directory``/examples.
    """
    document = openrpc()
    transcripts = sorted((directory / "examples").glob("*.jsonl")) if directory else []
    docs = {name: method.doc for name, method in contract().items()}
    return {
        "README.md": reference(document, docs, (path.read_text() for path in transcripts)).encode(),
        "config.schema.json": _pretty(msgspec.json.schema(Config)),
        "kukuri_sidecar.d.ts": declarations(document).encode(),
        "kukuri_sidecar.pyi": stub(document).encode(),
        "openrpc.json": _pretty(document),
    }


def write(directory: Path) -> list[str]:
    """Write the generated schema files to ``directory``; return the names of the files that changed."""
    changed = stale(directory)
    directory.mkdir(exist_ok=True)
    for name, content in files(directory).items():
        if name in changed:
            (directory / name).write_bytes(content)
    return changed


def stale(directory: Path) -> list[str]:
    """Return the names of the generated files in ``directory`` that are missing or out of date."""
    return [
        name for name, content in files(directory).items() if read_if_present(directory / name) != content
    ]


def _pretty(value: Json) -> bytes:
    return msgspec.json.format(msgspec.json.encode(value), indent=2) + b"\n"
