"""Helpers for terminal output. They strip control characters from untrusted text.

Colours are used only if the output is a terminal and NO_COLOR is unset.
"""

from __future__ import annotations

import json
import os
import re
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rich.console import Console, JustifyMethod
    from rich.table import Table
    from rich.text import Text

# Key: the status of a diagnostic check or health component. Value: (colour, symbol).
MARKS = {
    "ok": ("green", "✔"),
    "warn": ("yellow", "!"),
    "fail": ("red", "✘"),
    "skipped": ("dim", "·"),
    "degraded": ("yellow", "!"),
    "down": ("red", "✘"),
    "failed": ("red", "✘"),
    "starting": ("cyan", "…"),
    "idle": ("dim", "·"),
    "disabled": ("dim", "·"),
}
# Matches characters that are unsafe to print: control characters, line separators, bidi controls and lone
# surrogates. We avoid ``str.isprintable``, because it also rejects some valid emoji.
UNSAFE = re.compile(
    r"[\x00-\x1f\x7f-\x9f\u2028\u2029\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
)
# JSON allows these, but terminals obey C1 controls, and many readers of lines split at the others.
_RAW_IN_JSON = re.compile(r"[\x7f-\x9f\u2028\u2029]")


def console(*, stderr: bool = False) -> Console:
    """Return the console to print to; rich itself obeys NO_COLOR and detects a terminal."""
    # The frozen build includes only the latest of rich's Unicode character width tables.
    os.environ["UNICODE_VERSION"] = "latest"
    from rich.console import Console

    class RaisingConsole(Console):
        def on_broken_pipe(self) -> None:
            # By default rich raises SystemExit, which would silently end the thread that prints events.
            raise BrokenPipeError

    return RaisingConsole(stderr=stderr, highlight=False, emoji=False, markup=False)


def check_rendering() -> None:
    """Render a spinner once, to verify that a frozen build contains the modules that we draw with."""
    from rich.live import Live
    from rich.spinner import Spinner

    import kukuri_sidecar.terminal.editor  # noqa: F401

    with Live(Spinner("dots", "selftest ✔"), console=console(stderr=True), transient=True):
        pass


def mark(state: str, *words: object) -> Text:
    """Return the coloured symbol for a status such as "ok" or "fail", followed by uncoloured ``words``."""
    from rich.text import Text

    colour, sign = MARKS[state]
    return Text.assemble((sign, colour), *(f" {plain(word)}" for word in words))


def grid(*columns: str) -> Table:
    """Return a borderless table with the given headings. Prefix a heading with ``>`` to right-align it."""
    from rich.table import Table

    table = Table(box=None, pad_edge=False, header_style="dim", show_header=any(columns))
    for name in columns:
        side: JustifyMethod = "right" if name.startswith(">") else "left"
        table.add_column(name.removeprefix(">"), overflow="fold", justify=side)
    return table


def plain(text: object) -> str:
    """Replace control characters in untrusted text, so that it cannot control the terminal."""
    return UNSAFE.sub(" ", str(text))


def warn(text: object) -> None:
    """Print one line on stderr, where it does not mix with JSON output."""
    sys.stderr.write(plain(text) + "\n")
    sys.stderr.flush()


def print_json(value: object) -> None:
    """Print one line of JSON and flush it."""
    line = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    line = _RAW_IN_JSON.sub(lambda found: f"\\u{ord(found[0]):04x}", line)
    sys.stdout.write(line + "\n")
    sys.stdout.flush()
