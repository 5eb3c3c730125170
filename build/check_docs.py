"""Fail on dead links and citations, unknown `make` commands, broken tables and an outdated docs/limits.md."""

import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from pathlib import Path

import limits_page

# The folders in which a cited path may begin.
PACKAGES = (f"sidecar/kukuri_sidecar/{one}" for one in ("assembly", "rooms", "node"))
BASES = ("", "sidecar/kukuri_sidecar", *PACKAGES, "host-example/tauri", "templates/react")
SOURCES = {".py", ".pyi", ".rs", ".mjs", ".ts", ".sh", ".toml", ".yml", ".spec", ".mk"}
LINK = re.compile(r"\]\(([^)\s]+)\)")
FENCED = re.compile(r"^ *(```|~~~).*?^ *\1", re.MULTILINE | re.DOTALL)
INLINE = re.compile(r"`([^`]+)`")
# `make` counts only at the start of a shell command, as comments and strings use the word too.
MAKE = re.compile(r"(?:^|[$;&|(]) *(?:sudo +|time +|\w+=\S+ +)*make +([^\n#;&|)>]*)", re.MULTILINE)
QUOTED = re.compile(r"\"[^\"]*\"|'[^']*'")
TARGET = re.compile(r"(?<!\S)[a-z][\w-]*(?!\S)")
# A file name without a folder is only an example.
FILE = re.compile(r"[\w.-]+(?:/[\w.-]+)+\.(?:py|toml|mjs|rs|sh|json|yml)\b")
DOCUMENT = re.compile(r"(?<![\w/.*-])[\w.][\w./-]*\.md(?!\.?\w)(?:#[\w-]+)?")
BAR = re.compile(r"(?<!\\)\|")  # GitHub ends a cell at every bar that is not escaped, even inside code
DELIMITER_ROW = re.compile(r"(?=.*\|)\|? *:?-+:? *(?:\| *:?-+:? *)*\|?")
AFTER_TABLE = re.compile(r"$|<!--|</?(?:details|div)\b|(?:#+|[-*+]|\d+\.) ")  # an empty line or another block


def main(root: Path) -> int:
    files = subprocess.run(["git", "ls-files"], cwd=root, check=True, capture_output=True, text=True)
    problems = [f"{name}: {what}" for name in files.stdout.splitlines() for what in check(root, root / name)]
    problems += limits_page.drift()
    sys.stderr.writelines(f"{problem}\n" for problem in problems)
    return 1 if problems else 0


def check(root: Path, path: Path) -> Iterator[str]:
    """Yield each reference of the file that leads nowhere, and each broken row of a table."""
    if not path.exists() or (path.suffix not in {".md", *SOURCES} and path.name != "Makefile"):
        return
    text = path.read_text("utf-8")
    if path.suffix == ".md":
        prose = FENCED.sub("", text)
        inline = [code.replace("\n", " ") for code in INLINE.findall(prose)]
        for link in LINK.findall(prose):
            if ":" not in link and not exists(path.parent, path.name + link if link[0] == "#" else link):
                yield f"dead link {link}"
        for code in (*inline, *(block[0] for block in FENCED.finditer(text))):
            yield from (f"unknown command make {name}" for name in made(code) if name not in targets(root))
        yield from broken_rows(text)
        cited = DOCUMENT.findall(re.sub(rf"\[[^\]]*{LINK.pattern}", "", text))
        if not path.is_relative_to(root / "host-example"):  # its guides name files of the reader's own app
            cited += FILE.findall(" ".join(inline))
    else:
        cited = DOCUMENT.findall(text)
    folders = [path.parent, *(root / base for base in BASES)]
    for name in cited:
        is_output = name.startswith(".cache/")
        if not is_output and not any(exists(folder, name) for folder in folders):
            yield f"dead citation {name}"


def broken_rows(text: str) -> Iterator[str]:
    """Yield each row with too many cells, which GitHub silently drops, or with too few."""
    prose = FENCED.sub(lambda block: "\n" * block[0].count("\n"), text)
    lines = [line.lstrip(" >").rstrip() for line in prose.split("\n")]
    columns = 0
    for number, (line, following) in enumerate(pairwise([*lines, ""]), 1):
        if AFTER_TABLE.match(line):
            columns = 0
        elif not columns and DELIMITER_ROW.fullmatch(following):
            columns = cells(line)
        elif columns and cells(line) != columns:
            yield f"the table has {columns} columns, but line {number} has {cells(line)}"


def cells(row: str) -> int:
    parts = BAR.split(row)
    return len(parts) - (parts[0] == "") - (parts[-1] == "")  # The outer bars are optional.


def made(code: str) -> Iterator[str]:
    """Yield the targets of every `make` command in the code."""
    for arguments in MAKE.findall(code):
        yield from TARGET.findall(QUOTED.sub("", arguments))


def exists(folder: Path, reference: str) -> bool:
    name, _, anchor = reference.partition("#")
    return (folder / name).exists() and (not anchor or anchor in anchors(folder / name))


@cache
def anchors(document: Path) -> set[str]:
    """Return the names that GitHub gives to headings."""
    headings = re.findall(r"^#+ +(.*)", FENCED.sub("", document.read_text("utf-8")), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@cache
def targets(root: Path) -> set[str]:
    text = "".join(file.read_text("utf-8") for file in (root / "Makefile", *root.glob("build/make/*.mk")))
    rules = re.findall(r"^([\w -]+):(?!=)", text, re.MULTILINE)
    return set(" ".join(rules).split())


if __name__ == "__main__":
    sys.path.insert(0, str(limits_page.ROOT / "sidecar"))
    sys.exit(main(Path.cwd()))
