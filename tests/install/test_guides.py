"""The commands and the code of the guides, executed as written in empty projects."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

import pytest

from install.guides import NODE, PYTHON, README, TAURI, blocks, commands, files, ways
from install.projects import RUNTIMES, TOOLS, YARNS, EmptyProject, clone
from kukuri_sidecar import __version__
from peers.sidecar import ROOT

pytestmark = pytest.mark.e2e

WAYS = ways()
VERSION = f"kukuri-sidecar {__version__}\n"
Installed = Callable[[str], EmptyProject]


@pytest.fixture(scope="module")
def workspace(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("workspace")
    clone(folder / "kukuri-sidecar")
    yield folder
    shutil.rmtree(folder)


@pytest.fixture(scope="module")
def built(workspace: Path) -> str:
    """Run the `make packages` with which both guides begin, and return its output."""
    (line,) = {commands(guide)[0] for guide in (NODE, PYTHON)}
    return EmptyProject(workspace / "builder").run(line)


@pytest.fixture(scope="module")
def installed(workspace: Path, built: str) -> Installed:
    """Return a function that gives the project of a way, installing it on first use."""

    @cache
    def install(way: str) -> EmptyProject:
        project, tool = EmptyProject(workspace / way), way.partition("-")[0]
        if tool == "pip":
            project.use_venv()
        elif tool in YARNS:
            project.use_yarn(tool)
        project.run(WAYS[way])
        project.write(files(PYTHON if tool == "pip" else NODE))
        return project

    return install


@pytest.fixture(scope="module")
def runtimes() -> Path:
    """Fetch the runtimes if necessary: `make test ARGS=...` runs long tests without doing so."""
    subprocess.run(["make", "--silent", ".cache/runtimes/.ready"], cwd=ROOT, check=True)
    return RUNTIMES


def assert_terminals_talk(project: EmptyProject, guide: Path, prefix: str = "") -> None:
    """Run the guide's two commands for two terminals; each must print the other's argument."""
    lines = [prefix + line for line in commands(guide) if re.match(r"(node|python) app\.", line)]
    first, second = (line.split('"')[1] for line in lines)
    assert project.heard_by(*lines) == [second, first]


def assert_every_app_talks(project: EmptyProject, guide: Path, runtime: str) -> None:
    project.write(files(guide))
    for name in files(guide):
        assert project.heard_by(f"{runtime} {name} こんにちは", f"{runtime} {name} 👋") == [
            "👋",
            "こんにちは",
        ], name


def test_the_table_has_exactly_the_install_commands_of_the_guides() -> None:
    lines = {line for guide in (NODE, PYTHON) for line in commands(guide)}
    assert {line for line in lines if re.match(r"\w+ (install|add) .*(kukuri|URL)", line)} == set(
        WAYS.values()
    )


@pytest.mark.parametrize("way", WAYS)
def test_each_way_gives_command_program_and_client(installed: Installed, way: str) -> None:
    project = installed(way)
    guide, launcher = {"npm": (NODE, "npx"), "yarn": (NODE, "yarn"), "pip": (PYTHON, "")}[
        WAYS[way].split()[0]
    ]
    assert VERSION in project.run(f"{launcher} kukuri-sidecar --version")
    assert_terminals_talk(project, guide, "yarn " if way == "yarn4-build" else "")


@pytest.mark.parametrize("way", ["pip-folder", "pip-git"])
def test_pip_from_source_gives_the_module_and_the_client_of_the_wheel(installed: Installed, way: str) -> None:
    assert installed(way).run("python -m kukuri_sidecar --version") == VERSION
    client = "cd venv/lib/*/site-packages/kukuri_client && "
    client += "find . -name sidecar -prune -o -type f ! -name '*.pyc' -exec cksum {} + | sort"
    assert installed(way).run(client) == installed("pip-build").run(client)


def test_make_packages_names_each_file_and_prints_the_tested_commands(workspace: Path, built: str) -> None:
    out = workspace / "kukuri-sidecar/dist/packages"
    assert set(re.findall(r"packing (\S+)", built)) == {path.name for path in out.glob("*.*")}
    assert f"are in {out}\n" in built
    shell = EmptyProject(workspace / "expander")
    for way in ("npm-build", "yarn1-build", "pip-build"):
        assert shell.run(f"echo {WAYS[way]}").replace("../", f"{workspace}/") in built


def test_the_root_package_exports_what_the_client_package_does() -> None:
    root = json.loads((ROOT / "package.json").read_text().replace("./dist/npm/", "./"))
    client = json.loads((ROOT / "packages/node/package.json").read_text()) | {"version": __version__}
    for field in client.keys() - {"description", "type", "files"}:
        assert root[field] == client[field]


def test_the_example_of_the_readme_hears_a_second_copy_of_itself(installed: Installed) -> None:
    project = installed("npm-build")
    project.write({"readme.mjs": blocks(README, "js")[0]})
    assert project.heard_by("node readme.mjs", "node readme.mjs") == ["こんにちは 👋"] * 2


@pytest.mark.parametrize("way", ["npm-build", "npm-folder", "npm-git"])
def test_the_javascript_passes_strict_tsc(installed: Installed, way: str) -> None:
    project, code = installed(way), files(NODE) | {"readme.mjs": blocks(README, "js")[0]}
    # An untyped client would accept the wrong method, and tsc would report the unused directive.
    code["wrong.mts"] = code["readme.mjs"] + '// @ts-expect-error\nawait sidecar.call("topic.joinn");\n'
    project.write(code)
    options = f"--strict --noEmit --checkJs --module node16 --types node --typeRoots {TOOLS}/@types"
    assert project.run(f"{TOOLS}/.bin/tsc {options} {' '.join(code)}") == ""


def test_the_python_passes_strict_mypy(installed: Installed) -> None:
    mypy = f"{sys.executable} -m mypy --strict --python-executable venv/bin/python"
    assert "Success" in installed("pip-git").run(f"{mypy} {' '.join(files(PYTHON))}")


@pytest.mark.parametrize("guide", [NODE, PYTHON, TAURI], ids=["node", "python", "tauri"])
def test_each_guide_states_what_decides_a_design(installed: Installed, guide: Path) -> None:
    section = guide.read_text("utf-8").partition("## Before you design")[2].partition("##")[0]
    facts = dict(re.findall(r"- \*\*(.+?)\*\*: (.*)", section))
    assert list(facts) == ["Size", "Who wrote it", "Who can read", "History", "Offline"]
    probe = """import { Sidecar } from "kukuri-sidecar";
        const sidecar = Sidecar.spawn();
        await sidecar.call("initialize", { api_version: 1, ephemeral: true });
        const joined = await sidecar.call("topic.join", { topic: "t", mode: "signed" });
        const publish = sidecar.call("topic.publish", { topic_id: joined.topic_id, payload_b64: "AA==" });
        console.log(joined.max_payload_bytes, await publish.catch((error) => error.kind));
        await sidecar.close();"""
    project = installed("npm-build")
    project.write({"probe.mjs": probe})
    size, kind = project.run("KUKURI_SIDECAR_ENABLE_DHT=false node probe.mjs").split()
    assert f"{int(size):,} bytes" in facts["Size"]
    assert f"`{kind}`" in facts["Offline"]


@pytest.mark.long
@pytest.mark.parametrize(("age", "version"), [("oldest", "v20.3."), ("newest", "v26.")])
def test_node_versions(installed: Installed, runtimes: Path, age: str, version: str) -> None:
    project, node = installed("npm-build"), f"{runtimes / age}/bin/node"
    assert project.run(f"{node} --version").startswith(version)
    assert_every_app_talks(project, NODE, node)


@pytest.mark.long
@pytest.mark.usefixtures("built")
@pytest.mark.parametrize(("age", "version"), [("oldest", "Python 3.9."), ("newest", "Python 3.15.")])
def test_python_versions(workspace: Path, runtimes: Path, age: str, version: str) -> None:
    project = EmptyProject(workspace / f"python-{age}")
    project.env["PIP_FIND_LINKS"] = str(runtimes / "wheels")
    project.use_venv(runtimes / age / "bin/python")
    assert project.run("python --version").startswith(version)
    project.run(WAYS["pip-build"])
    project.run("pip install 'kukuri-sidecar[async]' && python -c 'import anyio'")
    assert_every_app_talks(project, PYTHON, "python")


@pytest.mark.long
def test_npm_sets_up_and_freezes_a_clone_by_itself(workspace: Path, runtimes: Path) -> None:
    project = EmptyProject(workspace / "from-nothing")
    del project.env["MAKEFLAGS"]
    project.env["PIP_FIND_LINKS"] = str(runtimes / "wheels")
    # A cache of its own keeps npm from reusing the package that another test built from the same commit.
    project.env["npm_config_cache"] = str(project.folder / "cache")
    project.run(WAYS["npm-git"])
    project.write(files(NODE))
    assert_terminals_talk(project, NODE)
