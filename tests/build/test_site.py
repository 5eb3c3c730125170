"""What `make docs` does around the generator: navigation, links to sources, and the check of the result."""

import runpy
from pathlib import Path

import pytest

from peers.sidecar import ROOT

CONTENTS = """# Contents

A link outside the tables, such as [C]({up}CHANGELOG.md), lists no page.

| Tab | Pages |
|---|---|
| Learn | [B]({up}SECURITY.md) · [A]({up}docs/relays.md) |
"""


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> dict:
    monkeypatch.syspath_prepend(ROOT / "build/site")
    return runpy.run_path(str(ROOT / "build/site/make_site.py"))


def test_a_page_outside_the_tables_of_contents_is_found(site: dict) -> None:
    tabs = site["navigation"](CONTENTS.format(up="../"))
    assert [*tabs["Tab"]["Learn"].items()] == [("B", "SECURITY.md"), ("A", "docs/relays.md")]
    names = ["README.md", "docs/contents.md", "SECURITY.md", "CHANGELOG.md", "docs/relays.md"]
    assert site["unlisted"](names, tabs) == ["CHANGELOG.md"]


def test_links_to_sources_become_paths_and_pictures_are_copied(site: dict, tmp_path: Path) -> None:
    kept = "![p](../p.png) [here](#top) [gone](gone.py) `[code](../x.py)`\n```\n[code](../x.py)\n```\n"
    for name, text in {
        "x.py": "",
        "p.png": "dots",
        "docs/relays.md": f"{kept}[x.py](../x.py), [`it` too](../x.py)",
    }.items():
        site["write"](tmp_path / name, text.encode())
    assert site["copy_page"](tmp_path, "docs/relays.md", tmp_path / "out") == ["dead link gone.py"]
    assert (tmp_path / "out" / "docs/relays.md").read_text() == f"{kept}`x.py`, `it` too (`x.py`)"
    assert (tmp_path / "out/p.png").read_text() == "dots"


def test_lists_that_github_accepts_stay_lists(site: dict) -> None:
    code = "```\n\nx\n- y\n  z\n```\n"
    loose = "# T\n\nSteps:\n1. one\n   - inner\n     more\n2. two\n\n"
    strict = "# T\n\nSteps:\n\n1. one\n    - inner\n      more\n2. two\n\n"
    assert site["strict_lists"](loose + code) == strict + code


def test_only_adjacent_javascript_and_python_become_tabs(site: dict) -> None:
    js, python = "```js\na\n```\n", "```python\nb\n```\n"
    apart = f"{js}\nText\n\n{python}\n"
    tabs = '=== "JavaScript"\n\n    ```js\n    a\n    ```\n\n=== "Python"\n\n    ```python\n    b\n    ```\n'
    assert site["language_tabs"](f"{apart}{js}\n{python}") == apart + tabs


def test_dead_links_and_loads_from_other_hosts_are_found(site: dict, tmp_path: Path) -> None:
    site["write"](tmp_path / "a/index.html", '<p id="é"><a href="../#top"><a href="#%C3%A9">'.encode())
    links = '<a href="a/#é"><a href="https://example.org"><a href="a/#no"><img src="no.png">'
    site["write"](tmp_path / "index.html", f'<p id="top">{links}<link href="//example.org/font">'.encode())
    assert site["dead_links"](tmp_path) == [
        "index.html: dead link a/#no",
        "index.html: dead link no.png",
        "index.html: loads //example.org/font",
    ]
