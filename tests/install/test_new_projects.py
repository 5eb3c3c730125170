"""`make new-test`: a project of each template, installed again and run after the clone was deleted."""

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from shlex import quote
from typing import NamedTuple
from urllib.request import ProxyHandler, build_opener

import pytest

from install.guides import commands
from install.projects import EmptyProject, clone
from peers.sidecar import ROOT

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

FOLDERS = {"react": "Ada's chat 庭", "tauri": "2 windows", "node": 'a "$5" list #2', "python": "C# list"}


class Projects(NamedTuple):
    shell: EmptyProject
    clone: Path
    printed: dict[str, str]

    def folder(self, template: str) -> Path:
        return self.shell.folder / FOLDERS[template]

    def run(self, template: str, line: str) -> str:
        return self.shell.run(f"cd {quote(FOLDERS[template])} && {line}")


@pytest.fixture(scope="module")
def projects(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Projects]:
    workspace = tmp_path_factory.mktemp("new")
    shell, source = EmptyProject(workspace / "My Projects"), workspace / "the clone"
    (shell.folder / "package.json").unlink()
    # npm needs the registry, and so the user's settings. The profiles still go into the workspace.
    del shell.env["npm_config_offline"]
    shell.env = {
        **os.environ,
        **shell.env,
        "HOME": str(Path.home()),
        "XDG_DATA_HOME": str(workspace / "data"),
    }
    shell.env |= {"PYTHONPATH": "", "NO_COLOR": "1", "npm_config_prefer_offline": "true"}
    clone(source)
    no_node = workspace / "no node"
    no_node.mkdir()
    for tool in ("node", "npm"):
        (no_node / tool).symlink_to(shutil.which("false"))
    printed = {}
    for template, name in FOLDERS.items():
        line = f"make -sC '../the clone' new DIR={quote(f'../My Projects/{name}/')}"
        line = f'PATH={quote(str(no_node))}:"$PATH" {line}' if template == "python" else line
        said = shell.run(line if template == "react" else f"{line} TEMPLATE={template.title()}")
        printed[template] = said.strip().splitlines()[-1]
    shutil.rmtree(source)
    yield Projects(shell, source, printed)
    shutil.rmtree(workspace)


@pytest.mark.parametrize("template", FOLDERS)
def test_no_file_leads_out_of_the_project(projects: Projects, template: str) -> None:
    projects.run(template, "git init --quiet")
    names = projects.run(template, "git ls-files -z --others --exclude-standard").split("\0")[:-1]
    assert any(name.startswith("vendor/") for name in names)
    for path in (projects.folder(template) / name for name in names):
        data = path.read_bytes()
        assert not path.is_symlink()
        assert bytes(projects.clone.parent) not in data, path
        assert bytes(ROOT) not in data, path
        assert not re.search(rb'"resolved": "(?!file:vendor/)', data), path


def test_the_chat_installs_again_builds_and_passes_its_test(projects: Projects) -> None:
    projects.run("react", "npm ci && npm run build")
    assert re.search(r"\bpass 1\n", projects.run("react", "npm test"))


@pytest.mark.parametrize("script", ["devices_page.mjs", "people_page.mjs", "chat_page.mjs"])
def test_the_chat_works_in_chromium(projects: Projects, script: str) -> None:
    browser = ROOT / "packages/node/testing/chromium.mjs"
    shutil.copy(Path(__file__).with_name(script), projects.folder("react"))
    print(projects.run("react", f"node {script} {quote(browser.as_uri())}"))


def test_the_printed_command_serves_the_chat(projects: Projects) -> None:
    with projects.shell.start(projects.printed["react"]) as terminal:
        url = next(
            found[1] for line in terminal.process.stdout if (found := re.search(r"Local: +(\S+)", line))
        )
        with build_opener(ProxyHandler({})).open(f"{url}src/App.tsx") as answer:
            assert b"ada-s-chat" in answer.read()


def test_the_window_finds_its_crate_and_its_program(projects: Projects) -> None:
    tauri = projects.folder("tauri") / "src-tauri"
    (crate,) = re.findall(r'path = "(.+)"', (tauri / "Cargo.toml").read_text())
    (program,) = re.findall(r'"(\S+)": "sidecar/"', (tauri / "tauri.conf.json").read_text())
    assert (tauri / crate / "src/lib.rs").is_file()
    assert "kukuri-sidecar" in projects.run("tauri", f"src-tauri/{program}kukuri-sidecar --version")
    assert "tauri-cli 2." in projects.run("tauri", "npm run tauri -- --version")


@pytest.mark.parametrize("template", ["node", "python"])
def test_two_copies_share_their_list(projects: Projects, template: str) -> None:
    shell, first = projects.shell, projects.printed[template]
    _, second, *rest = commands(projects.folder(template) / "README.md")
    # Install as in a fresh checkout.
    projects.run(template, "npm ci" if template == "node" else " && ".join(rest[:2]))
    second = f"cd {quote(FOLDERS[template])} && {second}"
    with shell.dht() as env, shell.start(first, **env) as ada, shell.start(second, **env) as ben:
        for terminal in (ada, ben):
            terminal.shows("[ 'milk', 'rice' ]" if template == "node" else "['milk', 'rice']")


def test_the_readme_upgrades_a_project_also_within_one_version(projects: Projects) -> None:
    newer = projects.clone.with_name("newer clone")
    clone(newer)
    (newer / "packages/node/added.mjs").write_text("// new")
    (projects.shell.folder / "kukuri-sidecar").symlink_to(newer)
    *_, make, copy, install = commands(projects.folder("node") / "README.md")
    projects.run("node", make.replace("../newer", quote(str(projects.shell.folder / "newer"))))
    projects.run("node", f"{copy} && {install}")
    added = projects.folder("node") / "node_modules/kukuri-sidecar/added.mjs"
    assert added.is_file()
    projects.run("node", "npm ci")
    assert added.is_file()
