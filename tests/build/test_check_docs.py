"""What `make check` refuses in documents, tried on a small repository."""

import subprocess
import sys
from pathlib import Path

import check_docs
import limits_page
import pytest

from kukuri_sidecar.rpc import feed

pytestmark = pytest.mark.needs("git")

# Put together here, or the check would take these names for citations of this file.
PAGE, GUIDE, GONE = (f"{name}.md" for name in ("page", "docs/guide", "gone"))


def repository(root: Path, name: str = PAGE, text: str = "") -> Path:
    (root / "docs").mkdir()
    (root / GUIDE).write_text("# Wire format\n```sh\n# comment\n```\n")
    (root / "Makefile").write_text("test:\nbench bench-rpc: test\n")
    (root / name).write_text(text)
    subprocess.run(["git", "init", "--quiet"], cwd=root, check=True)
    subprocess.run(["git", "add", "."], cwd=root, check=True)
    return root


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("code.py", f"# See {GONE}.", f"dead citation {GONE}"),
        ("code.rs", f"// {GUIDE}#frames", f"dead citation {GUIDE}#frames"),
        (PAGE, f"As {GONE} says", f"dead citation {GONE}"),
        (PAGE, "`net/gone.py`", "dead citation net/gone.py"),
        (PAGE, f"```py\n# {GONE}\n```", f"dead citation {GONE}"),
        (PAGE, f"[text]({GONE})", f"dead link {GONE}"),
        (PAGE, "![picture](gone.png)", "dead link gone.png"),
        (PAGE, f"[text]({GUIDE}#comment)", f"dead link {GUIDE}#comment"),
        (PAGE, "[text](#gone)", "dead link #gone"),
        (PAGE, "`make gone`", "unknown command make gone"),
        (PAGE, "`make test\ngone`", "unknown command make gone"),
        (PAGE, "```sh\nmake test\nmake gone  # why\n```", "unknown command make gone"),
        (PAGE, "  ~~~\n  cd x && A=1 make -j2 gone\n  ~~~", "unknown command make gone"),
    ],
)
def test_a_dead_reference_fails(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, text: str, problem: str
) -> None:
    assert check_docs.main(repository(tmp_path, name, text)) == 1
    assert capsys.readouterr().err == f"{name}: {problem}\n"


def test_live_references_pass(tmp_path: Path) -> None:
    text = (
        f"# Top\n[a]({GUIDE}#wire-format) [b](#top) [c](https://example.org/{GONE}) {GUIDE} .cache/{GONE}\n"
        'We make things: `make`.\n```sh\nmake test ARGS="a b c"  # make sure\n```\n'
    )
    assert check_docs.main(repository(tmp_path, PAGE, text)) == 0


TABLE = "| a | b |\n|---|:-:|\n"


@pytest.mark.parametrize(
    ("text", "line", "cells"),
    [
        (TABLE + "| 1 |\n", 3, 1),
        (TABLE + "| 1 | 2 |\n| 1 | 2 | 3 |", 4, 3),
        (TABLE + "| `x | y` | 2 |\n", 3, 3),
        (TABLE + "Prose without an empty line before it.\n", 3, 1),
        ("| a | b |\n|---|---|---|\n", 2, 3),
        ("```\ncode\n```\n\n  a | b\n  --- | ---\n  1 | 2 | 3\n", 7, 3),
    ],
)
def test_a_broken_row_fails(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str, line: int, cells: int
) -> None:
    assert check_docs.main(repository(tmp_path, PAGE, text)) == 1
    assert capsys.readouterr().err == f"{PAGE}: the table has 2 columns, but line {line} has {cells}\n"


def test_escaped_bars_empty_cells_and_bars_outside_tables_pass(tmp_path: Path) -> None:
    text = (
        f"{TABLE}| `x \\| y` | 2 \\| 3 |\n| | |\n1 | 2 \\|\n<!-- end -->\n\n"
        f"{TABLE}\n`a | b | c`\n\nHeading\n---\na | b\n```\n{TABLE}| 1 |\n```\n"
    )
    assert check_docs.main(repository(tmp_path, PAGE, text)) == 0


def test_only_a_limit_that_can_be_changed_is_named() -> None:
    page = limits_page.render()
    assert "| writes of one IP address | 10/s (`--puts-per-s`) |" in page
    assert "| rooms on one device | 64 (`limits.topics`) |" in page
    assert "MAX_BATCH" not in page


@pytest.mark.long
def test_the_script_exits_with_the_failure(tmp_path: Path) -> None:
    root = repository(tmp_path, PAGE, "`make gone`")
    done = subprocess.run([sys.executable, check_docs.__file__], cwd=root, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, f"{PAGE}: unknown command make gone\n")


def test_a_changed_limit_fails_until_the_page_is_written_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feed, "MAX_BYTES", (8 << 20) + 1)
    assert check_docs.main(repository(tmp_path)) == 1
    monkeypatch.setattr(limits_page, "PAGE", tmp_path / "limits")
    limits_page.PAGE.write_text(limits_page.render())
    assert "8,388,609 bytes in all" in limits_page.PAGE.read_text()
    assert check_docs.main(tmp_path) == 0


def test_a_removed_limit_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(feed, "MAX_BYTES")
    assert limits_page.drift() == ["build/limits.md.in: the code has no {rpc/feed.py MAX_BYTES:bytes}"]
