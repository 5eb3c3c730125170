"""The templates of `make new`, and the files that each gives a project."""

import json
import os
import re
import secrets
import unicodedata
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[1]
PLUGIN = ROOT / "host-example" / "tauri-plugin-kukuri"
VENV_PYTHON = ".venv/Scripts/python.exe" if os.name == "nt" else ".venv/bin/python"
# Whoever tries a template in its own folder leaves these behind.
BUILT = {"node_modules", "dist", "target", "gen", "__pycache__", ".venv"}
MAX_NAME_LENGTH = 32  # Ours: it ends up in file names.


@dataclass(frozen=True)
class Template:
    layers: tuple[str, ...]  # Folders of templates/; a later one adds to the earlier ones.
    tools: tuple[str, ...]  # For need.sh.
    start: str
    unusable: str  # Its path cannot have these: ":" splits PATH, and "#" and "?" end Vite's URLs.
    window_tools: tuple[str, ...] = ()  # The page runs in a browser without these.


TEMPLATES = {
    "react": Template(("react",), ("node", "npm", "vite"), "npm run dev", ":#?"),
    "tauri": Template(("react", "tauri"), ("node", "npm", "vite"), "npm run dev", ":#?", ("cargo", "webkit")),
    "node": Template(("node",), ("node", "npm"), "node list.mjs milk", ":"),
    "python": Template(("python",), (), f"{VENV_PYTHON} list.py milk", ":"),
}


def plain_name(folder_name: str) -> str:
    """Make a name that npm, cargo and Tauri all accept."""
    letters = unicodedata.normalize("NFKD", folder_name).encode("ascii", "ignore").decode().lower()
    words = re.findall("[a-z0-9]+", letters)
    if not words or words[0][0].isdigit():
        words.insert(0, "app")
    return "-".join(words)[:MAX_NAME_LENGTH].rstrip("-")


def sources(folder: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the files below a folder of the clone. A link gives the file that it points to."""
    for path in sorted(folder.iterdir()):
        if path.is_file():
            yield path.name, path.read_bytes()
        elif path.name not in BUILT:
            yield from ((f"{path.name}/{name}", data) for name, data in sources(path))


def project_files(template: Template, folder_name: str, program_package: str) -> dict[str, bytes]:
    files: dict[str, bytes] = {}
    for layer in template.layers:
        for name, data in sources(ROOT / "templates" / layer):
            is_addition = name == "package.json" and name in files
            files[name.removesuffix(".in")] = merged(files[name], data) if is_addition else data
    name = plain_name(folder_name)
    # Two projects in folders of the same name must share neither a profile nor a room.
    values = {"NAME": name, "APP": f"{name}-{secrets.token_hex(4)}", "PASSWORD": secrets.token_hex(16)}
    for key, value in (values | {"PROGRAM": program_package}).items():
        files = {path: data.replace(f"__{key}__".encode(), value.encode()) for path, data in files.items()}
    if "tauri" in template.layers:
        # These are the versions that the plugin is tested with; cargo drops the unused ones.
        files |= vendored_rust() | {"src-tauri/Cargo.lock": (PLUGIN.parent / "Cargo.lock").read_bytes()}
    return files


def merged(base: bytes, addition: bytes) -> bytes:
    about = json.loads(base)
    for section, entries in json.loads(addition).items():
        about[section] |= entries
    return json.dumps(about, indent=2).encode() + b"\n"


def vendored_rust() -> dict[str, bytes]:
    """Return the sources in a Tauri project's vendor/: the plugin's crate, and a build step."""
    crate = {f"src/{name}": data for name, data in sources(PLUGIN / "src")}
    for name in ("Cargo.toml", "build.rs", "permissions/default.toml", ".gitignore"):
        crate[name] = (PLUGIN / name).read_bytes()
    crate["LICENSE"] = (ROOT / "LICENSE").read_bytes()
    files = {f"vendor/{PLUGIN.name}/{name}": data for name, data in crate.items()}
    return files | {f"vendor/{name}": data for name, data in sources(ROOT / "templates/tauri/vendor")}
