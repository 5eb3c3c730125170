"""Find dead references: links, files and `make` commands in documents, documents in source files."""

import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[1]
PACKAGE = ROOT / "sidecar" / "kukuri_sidecar"
FROM = (ROOT, PACKAGE, PACKAGE / "node", ROOT / "host-example" / "tauri")  # where paths may begin
SOURCES = {".py", ".rs", ".mjs", ".ts", ".sh", ".toml", ".yml", ".spec"}
LINK = re.compile(r"\]\(([^)\s]+)\)")
COMMAND = re.compile(r"\bmake ([a-z][a-z-]*)")
CODE = re.compile(r"`([^`\n]+)`")
FILE = re.compile(
    r"[\w.-]+(?:/[\w.-]+)+\.(?:py|md|toml|mjs|rs|sh|json)"
)  # names without a folder are examples
DOCUMENT = re.compile(r"(?<![\w/.*-])[\w.][\w./-]*\.md\b")


def main() -> int:
    files = subprocess.run(["git", "ls-files"], cwd=ROOT, check=True, capture_output=True, text=True)
    dead = [f"{name}: {what}" for name in files.stdout.splitlines() for what in check(ROOT / name)]
    print(*dead, sep="\n", file=sys.stderr)
    return bool(dead)


def check(path: Path) -> Iterator[str]:
    """Yield what the file refers to and does not exist."""
    if path.suffix == ".md":
        text = path.read_text("utf-8")
        yield from (f"link {link}" for link in LINK.findall(text) if not leads_somewhere(path, link))
        for code in CODE.findall(text):
            yield from (f"make {name}" for name in COMMAND.findall(code) if name not in commands())
            if "host-example" not in path.parts:  # its guides name files of the reader's own app
                yield from (name for name in FILE.findall(code) if not exists(path, name))
    elif path.suffix in SOURCES or path.name == "Makefile":
        yield from (name for name in DOCUMENT.findall(path.read_text("utf-8")) if not exists(path, name))


def leads_somewhere(path: Path, link: str) -> bool:
    if ":" in link:  # http: and the like
        return True
    name, _, anchor = link.partition("#")
    target = path.parent / name if name else path
    return target.exists() and (not anchor or anchor in anchors(target))


@cache
def anchors(document: Path) -> set[str]:
    """The names that GitHub gives to headings."""
    headings = re.findall(r"^#+ +(.*)", document.read_text("utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def exists(path: Path, name: str) -> bool:
    return any((folder / name).exists() for folder in (path.parent, *FROM))


@cache
def commands() -> set[str]:
    return set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE))


if __name__ == "__main__":
    sys.exit(main())
