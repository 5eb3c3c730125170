"""What `make vendor` changes in a Tauri project: its vendored Rust."""

import hashlib
import re
from pathlib import Path

from new_files import PLUGIN, vendored_rust
from vendor_manifests import RefusedError, TextFile

RECORD = "vendor/kukuri-sidecar.sums"  # What we wrote last, to tell it from the user's edits.
CHOSEN = "../node_modules/.kukuri-sidecar/program/"

Changes = dict[str, bytes | None]  # In the order of writing; None deletes the file.


def changes(folder: Path) -> tuple[Changes, list[str]]:
    """Return the changes and notes for the user, or refuse if an edit would be lost."""
    cargo = folder / "src-tauri/Cargo.toml"
    if not cargo.is_file() or f"vendor/{PLUGIN.name}" not in TextFile(cargo).text:
        return {}, []
    sources, notes = new_sources(folder)
    config = folder / "src-tauri/tauri.conf.json"
    text = TextFile(config).text if config.is_file() else ""
    if CHOSEN not in text:
        notes.append(
            "src-tauri/ bundles the program in a way of your own, which is left as it is. "
            "vendor/choose_program.rs says how to let the build choose it."
        )
    return sources, notes


def blob_id(data: bytes) -> str:
    """Git's name for this content. A checkout on Windows may have changed the line ends, which is no edit."""
    data = data.replace(b"\r\n", b"\n")
    return hashlib.sha1(b"blob %d\0%b" % (len(data), data), usedforsecurity=False).hexdigest()


def new_sources(folder: Path) -> tuple[Changes, list[str]]:
    wanted = vendored_rust()
    ids = {name: blob_id(data) for name, data in wanted.items()}
    record = TextFile(folder / RECORD).text if (folder / RECORD).is_file() else ""
    recorded = {name: one for one, name in re.findall(r"(?m)^(\w{40})  (vendor/.+)$", record)}
    vendor = (folder / "vendor").resolve()
    names = sorted(wanted | recorded)
    if links := [name for name in names if (folder / name).resolve() != vendor / name.partition("/")[2]]:
        raise RefusedError(f"{folder / links[0]} leads elsewhere, as by a link. Remove the link first.")
    found = {name: blob_id((folder / name).read_bytes()) for name in names if (folder / name).is_file()}
    edited = [name for name, one in found.items() if one not in (ids.get(name), recorded.get(name))]
    if in_the_way := [name for name in edited if name in ids and ids[name] != recorded.get(name)]:
        raise RefusedError(
            "The upgrade would overwrite these files, which were edited:\n"
            + "".join(f"  {name}\n" for name in in_the_way)
            + "Move them out of vendor/, "
            "run `make vendor` again, and then carry your edits over."
        )
    sources: Changes = {
        name: wanted.get(name) for name in names if name not in edited and found.get(name) != ids.get(name)
    }
    sources[RECORD] = "".join(f"{ids[name]}  {name}\n" for name in sorted(ids)).encode()
    return sources, [f"{name} keeps your edits." for name in edited]
