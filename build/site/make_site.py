"""`make docs`: copy the pages into .cache/docs, add the clients' references, and build and check the site."""

import json
import os
import posixpath
import re
import shutil
import subprocess
import sys
from pathlib import Path
from textwrap import indent

from site_links import dead_links

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
OUT = ROOT / ".cache/docs"
CONTENTS = "docs/contents.md"
PICTURES = (".png", ".svg")
GENERATED = {
    "Node client": "client",
    "Page client": "page",
    "Hooks": "react",
    "Stores": "stores",
    "TinyBase": "tinybase",
    "Vite plugin": "vite",
    "Bridge": "bridge",
    "Python client": "python",
    "Python client, async": "python-async",
}
# Code comes first among the alternatives, so that what only looks like a link in it is skipped.
CODE_OR_LINK = re.compile(
    r"^ *```.*?^ *```|`[^`]+`|\[(?P<text>[^\]]*)\]\((?P<file>[^)#:\s]+)(?:#[^)\s]*)?\)",
    re.MULTILINE | re.DOTALL,
)
Tabs = dict[str, dict[str, dict[str, str]]]


def main() -> int:
    pages, site = OUT / "pages", OUT / "site"
    for folder in (pages, site):
        shutil.rmtree(folder, ignore_errors=True)
    tabs = navigation((ROOT / CONTENTS).read_text("utf-8"))
    names = subprocess.check_output(["git", "ls-files", "*.md"], cwd=ROOT, text=True).splitlines()
    problems = [f"{name}: not in the tables of {CONTENTS}" for name in unlisted(names, tabs)]
    problems += [f"{name}: {what}" for name in names for what in copy_page(ROOT, name, pages)]
    write_references(pages / "reference")
    shutil.copy(HERE / "site.css", pages)
    config = OUT / "mkdocs.yml"
    config.write_text(f"{(HERE / 'mkdocs.yml').read_text()}nav: {json.dumps(nav_setting(tabs))}\n")
    build = [sys.executable, "-m", "zensical", "build", "--clean", "--strict", "--config-file", str(config)]
    if subprocess.run(build, cwd=OUT, check=False).returncode:
        problems.append("Zensical has failed")
    problems += dead_links(site)
    if subprocess.run(["node", str(HERE / "check_search.mjs"), str(site)], check=False).returncode:
        problems.append("the search misses a guide: begin its title with the word that readers search for")
    sys.stderr.writelines(f"{problem}\n" for problem in problems)
    if not problems:
        print(f"To read it: python3 -m http.server --bind 127.0.0.1 --directory {site.relative_to(ROOT)}")
    return 1 if problems else 0


def navigation(contents: str) -> Tabs:
    """Return the pages' paths from the root, by title, by row and by table of the page of contents."""
    folder = posixpath.dirname(CONTENTS)
    return {
        tab: {
            row: {
                title: posixpath.normpath(f"{folder}/{link}")
                for title, link in re.findall(r"\[(.+?)\]\((.+?)\)", links)
            }
            for row, links in re.findall(r"\| (.+?) \|(.*)", rows)
        }
        for tab, rows in re.findall(r"\| (.+?) \|.*\n\|[-|]+\n((?:\|.*\n)+)", contents)
    }


def unlisted(names: list[str], tabs: Tabs) -> list[str]:
    listed = {name for rows in tabs.values() for pages in rows.values() for name in pages.values()}
    return sorted(set(names) - listed - {"README.md", CONTENTS})


def nav_setting(tabs: Tabs) -> list[object]:
    def entries(tree: dict[str, object]) -> list[object]:
        return [{title: entries(one) if isinstance(one, dict) else one} for title, one in tree.items()]

    developers = next(iter(tabs.values()))
    developers["Learn"] = {"Overview": "README.md", **developers["Learn"], "Contents": CONTENTS}
    generated = {title: f"reference/{name}.md" for title, name in GENERATED.items()}
    tabs["Reference"]["API"] |= generated
    return entries(dict(tabs))


def copy_page(root: Path, name: str, pages: Path) -> list[str]:
    """Copy a page with its pictures, and return its dead links. Links to source files become their paths."""
    problems = []

    def rewrite(found: re.Match[str]) -> str:
        if not found["file"]:
            return found[0]
        target = Path(os.path.normpath(Path(name).parent / found["file"]))
        if not (root / target).exists():
            problems.append(f"dead link {found['file']}")
        elif target.suffix in PICTURES:
            write(pages / target, (root / target).read_bytes())
        elif target.suffix != ".md":
            path = f"`{target.as_posix()}`"
            return path if found["text"].strip("`/") in path else f"{found['text']} ({path})"
        return found[0]

    text = CODE_OR_LINK.sub(rewrite, strict_lists((root / name).read_text("utf-8")))
    write(pages / name, language_tabs(text).encode())
    return problems


def language_tabs(text: str) -> str:
    """Turn a block of JavaScript that is directly followed by one of Python into two tabs."""

    def tabs(found: re.Match[str]) -> str:
        return "\n".join(
            f'=== "{name}"\n\n{indent(code, "    ")}' for name, code in found.groupdict().items()
        )

    rest = r"\n(?:(?!```).*\n)*```\n"
    return re.sub(rf"(?m)^(?P<JavaScript>```js{rest})\n(?P<Python>```python{rest})", tabs, text)


def strict_lists(text: str) -> str:
    """Add what Python-Markdown needs and GitHub does not: a blank line before a list, and indents of four."""
    parts = re.split(r"(?ms)(^```.*?^```)", text)
    for index in range(0, len(parts), 2):
        prose = re.sub(r"(?m)(\n\n(?:(?!- |\d+\. )\S.*\n)+)(?=- |1\. )", r"\1\n", parts[index])
        parts[index] = re.sub(
            r"(?m)^( {2,3})\S.*\n(?:\n*\1.*\n)*",
            lambda found: indent(found[0], " " * (4 - len(found[1]))),
            prose,
        )
    return "".join(parts)


def write_references(folder: Path) -> None:
    modules = OUT / "node/node_modules"
    typedoc = ["node", str(modules / "typedoc/bin/typedoc"), "--options", str(HERE / "typedoc.json")]
    plugin = modules / "typedoc-plugin-markdown/dist/index.js"
    subprocess.run([*typedoc, "--plugin", str(plugin), "--out", str(folder)], check=True)
    (folder / "modules").with_suffix(".md").unlink()  # The navigation lists them.
    titles = {name: title for title, name in GENERATED.items()}
    for page in folder.iterdir():
        text = re.sub(r"^# .*", f"# {titles[page.stem]}", page.read_text("utf-8"))
        # Only types and methods stay headings, or "Parameters" and "Returns" would fill contents and search.
        text = re.sub(r"(?m)^#{4,} ([^(\n]+)$", r"**\1**", text)
        write(page, re.sub(r"(?m)^#{5,}", "####", text).encode())
    for source in HERE.glob("*.md.in"):
        shutil.copy(source, folder / source.stem)


def write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


if __name__ == "__main__":
    sys.exit(main())
