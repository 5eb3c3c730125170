"""`make new-test`: a project of each template, installed again and run after the clone was deleted."""

import os
import platform
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from shlex import quote
from typing import NamedTuple
from urllib.request import ProxyHandler, build_opener

import pytest

from install.guides import commands
from install.projects import EmptyProject, clone, small_program
from peers import released
from peers.launcher import BINARY
from peers.sidecar import ROOT

pytestmark = pytest.mark.slow

FOLDERS = {"react": "Ada's chat 庭", "tauri": "2 windows", "node": 'a "$5" list #2', "python": "C# list"}
# npm applies --os and --cpu only to optional packages, and asks the process about all others.
AS_MAC = "Object.defineProperties(process,{platform:{value:'darwin'},arch:{value:'arm64'}})"
MAC_NODE = f"NODE_OPTIONS={quote(f'--import=data:text/javascript,{AS_MAC}')}"
# pip applies --platform only to the names of wheels, and not to markers.
MAC_PIP = """
import sys
from pip._vendor.packaging import markers
mac = markers.default_environment() | {"sys_platform": "darwin", "platform_machine": "arm64"}
markers.default_environment = lambda: dict(mac)
from pip._internal.cli.main import main
sys.exit(main([*sys.argv[1:], "--platform=macosx_14_0_arm64", "--only-binary=:all:"]))
"""


class Projects(NamedTuple):
    shell: EmptyProject
    clone: Path
    printed: dict[str, str]

    def folder(self, template: str) -> Path:
        return self.shell.folder / FOLDERS[template]

    def run(self, template: str, line: str) -> str:
        return self.shell.run(f"cd {quote(FOLDERS[template])} && {line}")

    def checkout(self, template: str) -> Path:
        """Return a copy of the files that git would give a teammate."""
        copy = self.shell.folder / f"checkout of {template}"
        self.run(template, "git init --quiet")
        for name in self.run(template, "git ls-files -z --others --exclude-standard").split("\0")[:-1]:
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(self.folder(template) / name, copy / name)
        return copy

    def run_in(self, folder: Path, line: str) -> str:
        return self.shell.run(f"cd {quote(str(folder))} && {line}")

    def vendor(self, folder: Path, program: Path = BINARY.parent) -> str:
        return self.run_in(ROOT, f"make -s vendor DIR={quote(str(folder))} FROZEN={quote(str(program))}")

    def choose_program(self, folder: Path, system: str, processor: str) -> str:
        """Run the project's build.rs without Tauri, and return the command's output and exit code."""
        script = (folder / "src-tauri/build.rs").read_text().replace("tauri_build::build()", "")
        (folder / "src-tauri/alone.rs").write_text(script)
        variables = f"CARGO_CFG_TARGET_OS={system} CARGO_CFG_TARGET_ARCH={processor}"
        compiled = "{ test -e alone || rustc --edition 2024 -D warnings alone.rs; }"
        return self.run_in(folder / "src-tauri", f"{compiled} && {variables} ./alone 2>&1; echo exit $?")


def bundled(folder: Path) -> Path:
    (source,) = re.findall(r'"(\S+)": "sidecar/"', (folder / "src-tauri/tauri.conf.json").read_text())
    return folder / "src-tauri" / source / "kukuri-sidecar"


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
            found[1] for line in terminal.process.stdout if (found := re.search(r"Local: +(\S+)\?key=", line))
        )
        with build_opener(ProxyHandler({})).open(f"{url}src/App.tsx") as answer:
            assert b"ada-s-chat" in answer.read()


def test_the_window_finds_its_crate_and_its_program(projects: Projects) -> None:
    tauri = projects.folder("tauri") / "src-tauri"
    (crate,) = re.findall(r'path = "(.+)"', (tauri / "Cargo.toml").read_text())
    assert (tauri / crate / "src/lib.rs").is_file()
    copy = projects.checkout("tauri")
    mac = small_program(projects.shell.folder, "mac")
    (copy / "node_modules").mkdir()
    said = projects.choose_program(copy, "macos", "aarch64")
    assert re.search(
        "kukuri-sidecar-darwin-arm64 is not installed.*`make vendor DIR=.*exit 1", said, re.DOTALL
    )
    projects.vendor(copy, mac)
    projects.run_in(copy, f"{MAC_NODE} npm install --omit=dev")
    assert projects.choose_program(copy, "macos", "aarch64").endswith("exit 0\n")
    assert bundled(copy).read_bytes() == (mac / "kukuri-sidecar").read_bytes()
    projects.run_in(copy, "npm install --omit=dev")
    assert projects.choose_program(copy, "linux", platform.machine()).endswith("exit 0\n")
    assert "kukuri-sidecar" in projects.run_in(copy, f"{quote(str(bundled(copy)))} --version")
    # An unchanged program is not copied again, which would make cargo build each time.
    copied = bundled(copy).stat().st_mtime_ns
    projects.choose_program(copy, "linux", platform.machine())
    assert bundled(copy).stat().st_mtime_ns == copied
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


@pytest.mark.parametrize("template", ["node", "react"])
def test_npm_installs_one_project_on_linux_and_on_a_mac(projects: Projects, template: str) -> None:
    copy = projects.checkout(template)

    def install(command: str, on_mac: bool) -> list[str]:
        """Install into an empty node_modules, and return the systems whose programs are there."""
        shutil.rmtree(copy / "node_modules", ignore_errors=True)
        line = f"npm {command} --omit=dev {'--offline' if template == 'node' else ''}"
        projects.run_in(copy, f"{MAC_NODE} {line} --os=darwin --cpu=arm64" if on_mac else line)
        return [path.parent.name.split("-")[2] for path in copy.glob("node_modules/kukuri-sidecar-*/program")]

    assert install("ci", on_mac=True) == install("install", on_mac=True) == []
    command = "node node_modules/kukuri-sidecar/command.mjs --version"
    assert " vendor DIR=" in projects.run_in(copy, f"! {MAC_NODE} {command} 2>&1")
    assert install("ci", on_mac=False) == ["linux"]

    # The project comes from a clone with another commit.
    assert "linux-gnu is stale" in projects.vendor(copy, small_program(projects.shell.folder, "mac"))
    assert install("install", on_mac=True) == ["darwin"]
    lock = (copy / "package-lock.json").read_text()
    assert install("ci", on_mac=False) == install("install", on_mac=False) == ["linux"]
    assert "kukuri-sidecar" in projects.run_in(copy, command)
    assert (copy / "package-lock.json").read_text() == lock
    assert install("ci", on_mac=True) == ["darwin"]


def test_pip_installs_one_project_on_linux_and_on_a_mac(projects: Projects) -> None:
    copy, mac = projects.checkout("python"), small_program(projects.shell.folder, "mac")
    python = quote(str(projects.folder("python") / ".venv/bin/python"))

    def install(pip: str, target: str) -> Path:
        projects.run_in(copy, f"{python} {pip} install --target {target} -r requirements.txt")
        return copy / target / "kukuri_client/sidecar/kukuri-sidecar"

    assert not install(f"-c {quote(MAC_PIP)}", "before").exists()
    assert " vendor DIR=" in projects.run_in(copy, "! PYTHONPATH=before before/bin/kukuri-sidecar 2>&1")
    assert "linux-gnu is stale" in projects.vendor(copy, mac)
    assert install(f"-c {quote(MAC_PIP)}", "mac").read_bytes() == (mac / "kukuri-sidecar").read_bytes()
    assert install("-m pip", "linux").read_bytes() == BINARY.read_bytes()


@pytest.mark.parametrize("template", ["tauri", "python"])
def test_a_project_of_the_last_release_is_upgraded(projects: Projects, template: str) -> None:
    folder, old = projects.shell.folder / f"old {template}", small_program(projects.shell.folder, "linux")
    arguments = f"TEMPLATE={template} DIR={quote(str(folder))} FROZEN={quote(str(old))}"
    projects.run_in(released.folder_of(), f"make -s new {arguments}")
    archives = [*folder.glob("vendor/*.tgz"), *folder.glob("vendor/*.whl")]
    script = folder / ("src-tauri/build.rs" if template == "tauri" else "requirements.txt")
    mine = "// mine\n" if template == "tauri" else "# mine\n"
    script.write_text(mine + script.read_text())

    (install,) = re.findall("now run `(.+?)`", projects.vendor(folder))
    projects.run_in(folder, install)
    assert {path.exists() for path in archives} == {False}
    assert script.read_text().startswith(mine)
    if template == "python":
        assert "kukuri-sidecar" in projects.run_in(folder, ".venv/bin/kukuri-sidecar --version")
        return
    assert projects.choose_program(folder, "linux", platform.machine()).endswith("exit 0\n")
    assert bundled(folder).read_bytes() == BINARY.read_bytes()
    plugin = quote(str(ROOT / "host-example/tauri-plugin-kukuri"))
    projects.run_in(folder, f"diff -r vendor/tauri-plugin-kukuri/src {plugin}/src")
    projects.run_in(folder, f"{MAC_NODE} npm ci --omit=dev")


@pytest.mark.parametrize(
    ("template", "source", "installed"),
    [
        ("node", "node/added.mjs", "node_modules/kukuri-sidecar/added.mjs"),
        ("python", "python/kukuri_client/added.py", ".venv/lib/*/site-packages/kukuri_client/added.py"),
    ],
)
def test_the_readme_upgrades_a_project_also_within_one_commit(
    projects: Projects, template: str, source: str, installed: str
) -> None:
    newer = projects.shell.folder / "kukuri-sidecar"
    if not newer.exists():
        clone(newer)
    *_, make, install = commands(projects.folder(template) / "README.md")
    # Packing the real program four times would only take longer.
    make += f" FROZEN={quote(str(small_program(projects.shell.folder, 'linux')))}"
    for text in ("first", "second"):
        (newer / "packages" / source).write_text(text)
        projects.run(template, f"{make} && {install}")
        assert projects.run(template, f"cat {installed}") == text
    if template == "node":
        assert projects.run(template, f"npm ci >&2 && cat {installed}") == "second"
