"""The commands and the code of the guides, executed as written in empty projects."""

import json
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from shlex import quote

import pytest

from install.guides import NODE, PYTHON, README, TAURI, apps, blocks, commands, files, shopping_list, ways
from install.projects import NODE_TYPES, RUNTIMES, TOOLS, YARNS, EmptyProject, clone
from install.terminal_app import Reader, interrupt
from kits.room_secrets import PASSWORD
from kukuri_sidecar import __version__
from peers.launcher import BINARY
from peers.sidecar import ROOT

WAYS = ways()
TERMINAL_APP = ROOT / "docs/guides/terminal-app.md"
VERSION = f"kukuri-sidecar {__version__}\n"
# An untyped client would accept the wrong lines, and tsc would report the unused directives.
TYPED = """import { Kukuri, RpcError } from "kukuri-sidecar";
const node = await Kukuri.open({ app: "a" });
// @ts-expect-error
await node.call("topic.joinn");
// @ts-expect-error
await (await node.join<{ text: string }>("roses")).send({ txet: "" });
for await (const event of node.sidecar.subscribe({ types: ["topic.message"] })) {
  if (event.type !== "lagged") event.payload_b64.length;
  // @ts-expect-error
  if (event.type === "topic.state") break;
}
await node.call("ping").catch((error: unknown) => {
  if (error instanceof RpcError && error.is("message_too_large")) error.details.limit.toFixed();
  // @ts-expect-error
  if (error instanceof RpcError && error.is("invalid_params")) error.details.path.toFixed();
});
"""
# It sends once both chats are there, because late messages may come in another order.
ODD = """import { Kukuri } from "kukuri-sidecar";
const node = await Kukuri.open({ app: "odd", ephemeral: true });
const room = await node.join("roses", { password: process.argv[2], history: true });
await new Promise((resolve) => room.on("members", (members) => members.length === 3 && resolve()));
const odd = ["こんにちは 👋", null, 7, ["file"], new Uint8Array([255]), {}, { file: 1 }];
for (const data of [...odd, { file: { size: 1 } }, { name: "Cy", text: "last" }]) await room.send(data);
"""
Installed = Callable[[str], EmptyProject]


@pytest.fixture(scope="module")
def workspace(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("workspace")
    clone(folder / "kukuri-sidecar")
    yield folder
    shutil.rmtree(folder)


@pytest.fixture(scope="module")
def built(workspace: Path) -> str:
    """Run the `make` commands with which the two guides begin, and return their output."""
    builder = EmptyProject(workspace / "builder")
    return "".join(builder.run(commands(guide)[0]) for guide in (NODE, PYTHON))


@pytest.fixture(scope="module")
def installed(workspace: Path, built: str) -> Installed:
    """Return a function that gives the project of a way, installing it on first use."""

    @cache
    def install(way: str) -> EmptyProject:
        project, tool = EmptyProject(workspace / way), way.partition("-")[0]
        if tool == "pip":
            project.use_venv()
        elif tool == "uv":
            project.use_uv()
        elif tool == "pnpm":
            project.use_pnpm()
        elif tool in YARNS:
            project.use_yarn(tool)
        elif way == "npm-git":  # This way gets no frozen program, so npm has to set up and freeze its clone.
            del project.env["MAKEFLAGS"]
            project.env["PIP_FIND_LINKS"] = (fetched_runtimes() / "wheels").as_uri()
            # A cache of its own keeps npm from reusing a package that was built from the same commit.
            project.env["npm_config_cache"] = str(project.folder / "cache")
        project.run(f"COMMIT=$(git -C ../kukuri-sidecar rev-parse HEAD); {WAYS[way]}")
        project.write(files(PYTHON if tool in ("pip", "uv") else NODE))
        return project

    return install


@cache
def fetched_runtimes() -> Path:
    """Fetch the runtimes if necessary: `make test ARGS=...` runs long tests without doing so."""
    subprocess.run(["make", "--silent", ".cache/runtimes/.ready"], cwd=ROOT, check=True)
    return RUNTIMES


def lines_of(code: str) -> int:
    return len([line for line in code.splitlines() if line])


def assert_terminals_talk(project: EmptyProject, guide: Path, prefix: str = "") -> None:
    """Run the guide's two commands for two terminals; each must print the other's argument."""
    lines = [prefix + line for line in commands(guide) if re.match(r"(node|python) app\.", line)]
    first, second = (line.split('"')[1] for line in lines)
    assert project.heard_by(*lines) == [second, first]


def assert_every_app_talks(project: EmptyProject, guide: Path, runtime: str) -> None:
    project.write(files(guide))
    for name in apps(guide):
        assert project.heard_by(f"{runtime} {name} こんにちは", f"{runtime} {name} 👋") == [
            "👋",
            "こんにちは",
        ], name


def test_the_table_has_exactly_the_install_commands_of_the_guides() -> None:
    lines = {line for guide in (NODE, PYTHON) for line in commands(guide)}
    assert {line for line in lines if re.match(r"\w+ (install|add) .*(kukuri|URL)", line)} == set(
        WAYS.values()
    )


@pytest.mark.long
@pytest.mark.parametrize("way", WAYS)
def test_each_way_gives_command_program_and_client(installed: Installed, way: str) -> None:
    project = installed(way)
    tool = WAYS[way].split()[0]
    guide = PYTHON if tool in ("pip", "uv") else NODE
    launcher = {"npm": "npx", "yarn": "yarn", "pnpm": "pnpm exec", "pip": "", "uv": "uv run"}[tool]
    assert VERSION in project.run(f"{launcher} kukuri-sidecar --version")
    assert_terminals_talk(project, guide, "yarn " if way == "yarn4-build" else "")


@pytest.mark.long
@pytest.mark.parametrize(("way", "apart_s"), [("build", 0), ("git", 0), ("git", 60)])
def test_the_chats_of_node_and_python_share_a_room(
    installed: Installed, tmp_path: Path, way: str, apart_s: int
) -> None:
    assert max(lines_of(files(NODE)["chat.mjs"]), lines_of(files(PYTHON)["chat.py"])) <= 20
    first, second = installed(f"npm-{way}"), installed(f"pip-{way}")
    node = next(line for line in commands(NODE) if line.startswith("node chat.mjs Ada"))
    python = next(line for line in commands(PYTHON) if line.startswith("python chat.py Ben"))
    first.write({"rose.jpg": "a rose"})
    second.write({"tulip.jpg": "a tulip"})
    profiles = {"XDG_DATA_HOME": str(tmp_path)}
    with first.dht() as env, first.start(node, **env, **profiles) as ada:
        ada.shows("here: [ 'Ada' ]")
        ada.type("こんにちは 👋\n/share rose.jpg")
        time.sleep(apart_s)
        with second.start(python, PYTHONUNBUFFERED="1", **env, **profiles) as ben:
            saved, *_ = ben.shows("saved: ", "heard: ['Ada', 'こんにちは 👋']", "here: ['Ben', 'Ada']")
            assert Path(saved).read_text() == "a rose"
            ben.type("ただいま\n/share tulip.jpg")
            saved, *_ = ada.shows("saved: ", "heard: [ 'Ben', 'ただいま' ]", "here: [ 'Ada', 'Ben' ]")
            assert Path(saved).read_text() == "a tulip"


@pytest.mark.long
def test_the_chats_outlive_every_kind_of_payload(installed: Installed) -> None:
    first, second = installed("npm-build"), installed("pip-build")
    first.write({"odd.mjs": ODD})
    with (
        first.dht() as env,
        first.start(f"node odd.mjs {quote(PASSWORD)}", **env),
        first.start(f"node chat.mjs Ada {quote(PASSWORD)}", **env) as ada,
        second.start(f"python chat.py Ben {quote(PASSWORD)}", PYTHONUNBUFFERED="1", **env) as ben,
    ):
        ada.shows("heard: [ undefined, 'こんにちは 👋' ]", "heard: [ 'Cy', 'last' ]")
        ben.shows("heard: [None, 'こんにちは 👋']", "heard: ['Cy', 'last']")


@pytest.mark.long
def test_the_terminal_app_does_what_it_shows(workspace: Path) -> None:
    project = EmptyProject(workspace / "fridge")
    (project.folder / "package.json").unlink()
    # Offline, npx cannot download esbuild, but it also looks in the folders above the project.
    (workspace / "node_modules/.bin").mkdir(parents=True)
    (workspace / "node_modules/.bin/esbuild").symlink_to(TOOLS / ".bin/esbuild")
    reader = Reader(project)
    with project.dht() as env:
        project.env |= env
        reader.follow(TERMINAL_APP.read_text("utf-8").partition("## The same in Python")[0])
        project.write({"fridge.py": files(TERMINAL_APP)["fridge.py"]})
        python = f"{quote(sys.executable)} -u fridge.py Cem"
        client = {"PYTHONPATH": str(ROOT / "packages/python"), "KUKURI_SIDECAR_BIN": str(BINARY)}
        with project.start("node fridge.mjs Ada") as ada:
            ada.shows("Keepers:")
            ada.type("invite")
            with project.start(f"{python} {ada.shows('Invitation:')[0]}", **client) as cem:
                cem.shows("Ada says: Back at six", "List: ['rice']")
                for line in ("buy tea", "got rice", "say Hello"):
                    cem.type(line)
                ada.shows("List: [ 'tea' ]", "Cem says: Hello")
                interrupt(cem)
            interrupt(ada)
    photos = dict(re.findall(r"Ada shows (\S+) at (.*)", "\n".join(reader.seen["Ben"])))
    for name in ("cake.png", "cat.png"):
        assert Path(photos[name]).is_relative_to(project.folder / "profiles/Ben")
        assert Path(photos[name]).read_bytes() == (project.folder / name).read_bytes()


@pytest.mark.long
def test_make_npm_packages_builds_only_what_node_installs(workspace: Path) -> None:
    EmptyProject(workspace / "packer").run("make -C ../kukuri-sidecar npm-packages")
    built = (workspace / "kukuri-sidecar/dist/npm-packages").iterdir()
    assert sorted(path.suffix or path.name for path in built) == [".tgz", ".tgz", "SHA256SUMS"]


@pytest.mark.long
def test_the_page_of_the_yjs_provider_shares_a_document(installed: Installed) -> None:
    project, example = installed("npm-build"), ROOT / "host-example/yjs"
    for package in ("yjs", "y-protocols", "lib0", "isomorphic.js"):
        shutil.copytree(example / "node_modules" / package, project.folder / "node_modules" / package)
    shutil.copy(example / "provider.mjs", project.folder)
    (code,) = blocks(example / "README.md", "js")
    assert lines_of(code) <= 10
    project.write({"notes.mjs": code})
    with (
        project.dht() as env,
        project.start("node notes.mjs tea", **env) as ada,
        project.start("node notes.mjs rice", **env) as ben,
    ):
        for terminal in (ada, ben):
            while sorted(terminal.shows("")[0].split()) != ["rice", "tea"]:
                pass


@pytest.mark.long
@pytest.mark.parametrize("way", ["pip-folder", "pip-git"])
def test_pip_from_source_gives_the_module_and_the_client_of_the_wheel(installed: Installed, way: str) -> None:
    assert installed(way).run("python -m kukuri_sidecar --version") == VERSION
    client = "cd venv/lib/*/site-packages/kukuri_client && "
    client += "find . -name sidecar -prune -o -type f ! -name '*.pyc' -exec cksum {} + | sort"
    assert installed(way).run(client) == installed("pip-build").run(client)


@pytest.mark.long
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


@pytest.mark.long
def test_the_example_of_the_readme_shares_its_list_with_a_second_copy(installed: Installed) -> None:
    project = installed("npm-build")
    project.write(files(README))
    first, second = re.findall(r"`([\w= ]*node list.mjs \w+)`", README.read_text("utf-8"))
    with project.dht() as env, project.start(first, **env) as ada, project.start(second, **env) as ben:
        for terminal in (ada, ben):
            terminal.shows("[ 'milk', 'rice' ]")


@pytest.mark.long
@pytest.mark.parametrize("way", ["npm-build", "npm-folder", "npm-git"])
def test_the_javascript_passes_strict_tsc(installed: Installed, way: str) -> None:
    project, code = installed(way), files(NODE) | {"readme.mjs": blocks(README, "js")[0]}
    code |= {"typed.mts": TYPED, "list.mjs": shopping_list()["list.mjs"]}
    project.write(code)
    options = f"--strict --noEmit --checkJs --module node16 {NODE_TYPES}"
    assert project.run(f"{quote(str(TOOLS))}/.bin/tsc {options} {' '.join(code)}") == ""


@pytest.mark.long
def test_the_python_passes_strict_mypy(installed: Installed) -> None:
    mypy = f"{quote(sys.executable)} -m mypy --strict --python-executable venv/bin/python"
    installed("pip-git").write({"list.py": shopping_list()["list.py"]})
    assert "Success" in installed("pip-git").run(f"{mypy} list.py {' '.join(files(PYTHON))}")


@pytest.mark.parametrize("guide", [NODE, PYTHON, TAURI], ids=["node", "python", "tauri"])
@pytest.mark.long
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
def test_node_versions(installed: Installed, age: str, version: str) -> None:
    project, node = installed("npm-build"), quote(f"{fetched_runtimes() / age}/bin/node")
    assert project.run(f"{node} --version").startswith(version)
    assert_every_app_talks(project, NODE, node)


@pytest.mark.long
@pytest.mark.usefixtures("built")
@pytest.mark.parametrize(("age", "version"), [("oldest", "Python 3.9."), ("newest", "Python 3.15.")])
def test_python_versions(workspace: Path, age: str, version: str) -> None:
    project, runtimes = EmptyProject(workspace / f"python-{age}"), fetched_runtimes()
    project.env["PIP_FIND_LINKS"] = (runtimes / "wheels").as_uri()
    project.use_venv(runtimes / age / "bin/python")
    assert project.run("python --version").startswith(version)
    project.run(WAYS["pip-build"])
    project.run("pip install 'kukuri-sidecar[async]' && python -c 'import anyio'")
    assert_every_app_talks(project, PYTHON, "python")
