"""The manual describes the current release, and leaves earlier ones to docs/versions.md."""

import re

import pytest

from peers.launcher import ROOT

TOPICS = ("concepts", "configuration", "install", "limits", "relays", "terminal", "tutorial")
PAGES = (
    "SECURITY.md",
    *(f"docs/{topic}.md" for topic in TOPICS),
    "docs/guides/*.md",
    "docs/reference/*.md",
)
# For each page, the sections whose tables may name releases.
ALLOWED = {"docs/reference/notes.md": ".*", "docs/reference/profile.md": "Formats"}


def naming_a_release(page, text):
    releases = re.findall(
        r"^\| (\d+\.\d+\.\d+)", (ROOT / "docs/versions.md").read_text("utf-8"), re.MULTILINE
    )
    release = re.compile(rf"(?<![\d.])({'|'.join(map(re.escape, releases))})(?!\.?\d)|\b[Rr]eleases? [ABC]\b")
    section = ""
    for number, line in enumerate(text.splitlines(), 1):
        if line.startswith("## "):
            section = line.removeprefix("## ")
        is_allowed = line.startswith("|") and page in ALLOWED and re.fullmatch(ALLOWED[page], section)
        if release.search(line) and not is_allowed:
            yield f"{page}:{number}"


@pytest.mark.parametrize("pattern", PAGES)
def test_no_page_names_an_earlier_release(pattern):
    pages = {path.relative_to(ROOT).as_posix(): path.read_text("utf-8") for path in ROOT.glob(pattern)}
    assert pages
    found = [place for page, text in pages.items() for place in naming_a_release(page, text)]
    assert found == [], "move these to docs/versions.md, and link to it where a reader would act wrongly"


@pytest.mark.parametrize(
    ("page", "text", "is_found"),
    [
        ("docs/guides/invite.md", "It needs a keeper newer than 0.9.0.", True),
        ("docs/guides/invite.md", "Release C ignores it", True),
        ("docs/guides/invite.md", "10.1.0.1, 0.1.0.1, 10.9.0 and sendme 0.37.1", False),
        ("docs/guides/invite.md", "## Formats\n| 0.8.0 |", True),
        ("docs/reference/notes.md", "| `code` | 0.8.0 |", False),
        ("docs/reference/notes.md", "Up to 0.8.0", True),
        ("docs/reference/profile.md", "## Formats\n| 0.8.0 |", False),
        ("docs/reference/profile.md", "## Formats\n## Files\n| 0.8.0 |", True),
    ],
)
def test_what_counts_as_naming_one(page, text, is_found):
    assert any(naming_a_release(page, text)) == is_found
