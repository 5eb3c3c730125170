"""Reads commands and code from the guides."""

import re
from pathlib import Path

from kits.room_secrets import PASSWORD
from kukuri_sidecar.wire.secret_checks import PLACEHOLDER
from peers.sidecar import ROOT

TAURI = ROOT / "host-example" / "tauri-plugin-kukuri" / "README.md"
README = ROOT / "README.md"
NODE, PYTHON = ROOT / "packages/node/README.md", ROOT / "packages/python/README.md"


def _followed(guide: Path) -> str:
    """Return the page with a password in place of its placeholder, as a reader would put one in."""
    return guide.read_text("utf-8").replace(PLACEHOLDER, PASSWORD)


def blocks(guide: Path, language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", _followed(guide), re.DOTALL)


def files(guide: Path) -> dict[str, str]:
    """Return the code blocks that follow a file name and a colon, by that name."""
    return dict(re.findall(r"`([\w-]+\.\w+)`:\n\n```\w+\n(.*?)```", _followed(guide), re.DOTALL))


def apps(guide: Path) -> dict[str, str]:
    """Return the files that send their argument and print what they hear: all but the chat."""
    return {name: code for name, code in files(guide).items() if not name.startswith("chat.")}


def commands(guide: Path) -> list[str]:
    """Return the lines of all shell blocks, without their comments."""
    return [line.partition("  #")[0] for block in blocks(guide, "sh") for line in block.splitlines()]


def ways() -> dict[str, str]:
    """Return the install commands that docs/install.md calls tested, by test id."""
    table = (ROOT / "docs/install.md").read_text("utf-8")
    return {way: line for line, way in re.findall(r"`([^`]+)` \| tested \(`(.+?)`\)", table)}


def shopping_list() -> dict[str, str]:
    """Return the two programs of a shopping list on a room's shared state, by file name."""
    return {
        path.stem: path.read_text("utf-8") for path in Path(__file__).with_name("shopping_list").glob("*.in")
    }
