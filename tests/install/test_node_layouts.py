"""The Node client in bundles, monorepos, global installs and asar archives, and its types."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from install.guides import NODE, commands, files
from install.projects import NODE_TYPES, PATIENCE_S, TOOLS, EmptyProject
from kits.packed import packed
from peers.sidecar import ROOT

pytestmark = pytest.mark.long

PING = """
const sidecar = Sidecar.spawn();
sidecar.call("ping").then(() => sidecar.close()).then(() => console.log(findSidecar()));
"""
APPS = {
    "ping.mjs": 'import { findSidecar, Sidecar } from "kukuri-sidecar";' + PING,
    "ping.cjs": 'const { findSidecar, Sidecar } = require("kukuri-sidecar");' + PING,
}
ESBUILD = "esbuild --bundle --platform=node"
ARCHIVES = "../packages/kukuri-sidecar-*.tgz"
PROGRAM = "node_modules/kukuri-sidecar-*/program"


def new_project(folder: Path) -> EmptyProject:
    project = EmptyProject(folder)
    project.prefer(TOOLS / ".bin")
    project.write(APPS)
    return project


def started(project: EmptyProject, line: str) -> str:
    """Run an app that pings its sidecar, and return the program's path relative to the project."""
    return str(Path(project.run(line).strip()).relative_to(project.folder))


@pytest.fixture(scope="module")
def npm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmptyProject]:
    """A project with both packages installed and the app bundled as out/bundle.cjs."""
    folder = tmp_path_factory.mktemp("layouts")
    shutil.copytree(packed(tmp_path_factory), folder / "packages")
    project = new_project(folder / "npm")
    project.run(f"npm install {ARCHIVES} && {ESBUILD} ping.mjs --outfile=out/bundle.cjs")
    yield project
    shutil.rmtree(folder)


@pytest.fixture
def project(npm: EmptyProject, tmp_path: Path) -> EmptyProject:
    """A project beside `npm` that has the bundle but no packages."""
    project = new_project(npm.folder.parent / tmp_path.name)
    project.run("cp ../npm/out/bundle.cjs .")
    return project


def test_import_and_require_give_the_same_objects(npm: EmptyProject) -> None:
    code = """const required = require("kukuri-sidecar");
        import("kukuri-sidecar").then((imported) => {
          require("node:assert").deepStrictEqual({ ...imported }, required);
          console.log(...Object.keys(imported));
        });"""
    npm.write({"both.cjs": code})
    assert npm.run("node both.cjs").split() == [
        *("HandlerError", "KeptSidecar", "Kukuri", "RpcError", "Sidecar", "SidecarClosed", "SidecarExit"),
        *("SidecarTooOld", "TestNetwork", "findSidecar", "tidyName"),
    ]


@pytest.mark.parametrize(
    ("source", "flags", "suffix"),
    [("mjs", "--format=cjs", "cjs"), ("mjs", "--format=esm", "mjs"), ("cjs", "--minify", "cjs")],
)
def test_a_bundle_finds_the_package(npm: EmptyProject, source: str, flags: str, suffix: str) -> None:
    bundle = npm.folder / f"out/{source}.{suffix}"
    npm.run(f"{ESBUILD} {flags} ping.{source} --outfile={bundle}")
    # Without an entry script, only the bundle's own location leads to the package.
    assert started(npm, f"cd / && node -e 'import(\"{bundle}\")'").startswith("node_modules/")


def test_the_guides_commonjs_app_talks_to_its_bundle(npm: EmptyProject) -> None:
    npm.write(files(NODE))
    npm.run(f"{ESBUILD} app.cjs --outfile=out/app.cjs")
    assert npm.heard_by("node app.cjs こんにちは", "node out/app.cjs 👋") == ["👋", "こんにちは"]


def test_the_places_are_searched_in_the_documented_order(project: EmptyProject) -> None:
    places = ["resources/sidecar", "exe/sidecar", "sidecar", "node_modules", "bin"]
    project.run("mkdir resources exe && cp -al ../npm/node_modules .")
    for place in {*places} - {"node_modules"}:
        project.run(f"cp -al {PROGRAM} {place}")
    project.prefer(project.folder / "bin")
    paths = {"resourcesPath": f"{project.folder}/resources", "execPath": f"{project.folder}/exe/app"}
    project.write({"paths.cjs": f"Object.assign(process, {json.dumps(paths)});"})
    for place in places:
        assert started(project, "node -r ./paths.cjs bundle.cjs").startswith(f"{place}/")
        shutil.rmtree(project.folder / place)

    error = project.run("! node -r ./paths.cjs bundle.cjs 2>&1")
    positions = [error.index(f"{project.folder}/{place}") for place in places]
    assert positions == sorted(positions)
    for line in commands(NODE)[:2]:
        assert f"  {line}\n" in error


def test_an_argument_is_not_mistaken_for_the_entry_script(project: EmptyProject) -> None:
    project.run(f"mkdir opened && touch opened/file && cp -al ../npm/{PROGRAM} opened/sidecar")
    assert "not found for" in project.run("! node -e 'require(\"./bundle.cjs\")' opened/file 2>&1")


@pytest.mark.parametrize("install", ["npm install --workspace app", "pnpm add --offline --filter app"])
def test_a_monorepo(project: EmptyProject, install: str) -> None:
    project.run("mkdir app && mv ping.* bundle.cjs app")
    project.write(
        {
            "package.json": '{"workspaces": ["app"]}',
            "pnpm-workspace.yaml": "packages: [app]\nupdateNotifier: false",
            "app/package.json": '{"name": "app"}',
        }
    )
    project.run(f"{install} $PWD/{ARCHIVES}")
    # pnpm does not link the platform package into an app that depends only on the published client.
    project.run("rm -f app/node_modules/kukuri-sidecar-*")
    for app in ("ping.mjs", "bundle.cjs"):
        assert started(project, f"node app/{app}").startswith("node_modules/")


def test_a_linked_client_finds_the_package_of_the_app(project: EmptyProject) -> None:
    project.run("mkdir node_modules && cp -al ../npm/node_modules/kukuri-sidecar-* node_modules")
    (project.folder / "node_modules/kukuri-sidecar").symlink_to(ROOT / "packages/node")
    assert started(project, "node ping.mjs").startswith("node_modules/")


def test_a_global_install_serves_its_command_and_a_bundle(project: EmptyProject) -> None:
    project.run(f"npm install --global --prefix global {ARCHIVES}")
    project.prefer(project.folder / "global/bin")
    assert project.run("kukuri-sidecar --version").startswith("kukuri-sidecar ")
    assert started(project, "node bundle.cjs").startswith("global/lib/node_modules/kukuri-sidecar-")


def test_an_app_in_an_asar_archive_starts_the_unpacked_program(project: EmptyProject) -> None:
    """Node stands in for Electron, which shows the archive to scripts as a folder named app.asar."""
    project.run("mkdir app resources && cp -al ../npm/node_modules ping.* bundle.cjs app")
    by_hand = 'spawn({ binary: findSidecar().replace("app.asar", "app.asar.unpacked") })'
    electron = {"type": "browser", "resourcesPath": f"{project.folder}/resources"}
    project.write(
        {
            "app/package.json": '{"main": "bundle.cjs"}',
            "app/by_hand.mjs": APPS["ping.mjs"].replace("spawn()", by_hand),
            "electron.cjs": f'Object.assign(process, {json.dumps(electron)}).versions.electron = "30.0.0";',
        }
    )
    project.run("asar pack app app.asar --unpack '**/node_modules/kukuri-sidecar-*/**'")
    project.run("asar extract app.asar resources/app.asar")
    launch = "node -r ./electron.cjs resources/app.asar"
    error = project.run(f"! {launch} 2>&1")
    for place in ("sidecar", "node_modules"):
        assert f"no program at {project.folder}/resources/app.asar.unpacked/{place}/" in error
    project.run("mv app.asar.unpacked resources")
    for app in ("bundle.cjs", "ping.cjs", "by_hand.mjs"):
        assert started(project, f"{launch}/{app}").startswith("resources/app.asar.unpacked/")


@pytest.mark.parametrize("module", ["node16", "preserve"])
def test_a_call_without_its_params_does_not_compile(npm: EmptyProject, module: str) -> None:
    right = ['"ping"', '"topic.list"', '"topic.join", { topic: "t" }', '"topic.join", { topic_id: "00" }']
    wrong = ['"topic.join"', '"topic.publish"']
    lines = ['import { Sidecar, type TopicJoinParams } from "kukuri-sidecar";']
    lines.append("interface Room extends TopicJoinParams {}")  # programs of release 0.1.0 may do this
    right.append('"topic.join", { topic: "t" } as Room')
    for sidecar in ("Sidecar.spawn()", "Sidecar.keep(async () => {})"):
        lines += [f"{sidecar}.call({arguments});" for arguments in right]
        lines += [f"// @ts-expect-error\n{sidecar}.call({arguments});" for arguments in wrong]
    npm.write(dict.fromkeys(["calls.mts", "calls.cts"], "\n".join(lines)))
    options = f"--strict --noEmit --module {module} {NODE_TYPES}"
    assert npm.run(f"tsc {options} calls.mts calls.cts") == ""


def test_await_using_closes_a_room_and_its_node_and_values_are_typed(npm: EmptyProject) -> None:
    code = """import { Kukuri } from "kukuri-sidecar";
        async function run() {
          await using node = await Kukuri.open({ app: "a", ephemeral: true, config: { enable_dht: false } });
          let messages;
          {
            await using room = await node.join<string, { done: boolean }>("a", { state: true });
            await room.state.setMany({ milk: { done: true }, tea: undefined });
            // @ts-expect-error
            const wrong = () => room.state.set("milk", { done: "yes" });
            console.log((await room.state.list())[0].value.done);
            messages = room.messages();
          }
          console.log((await messages.next()).done);
        }
        await run();"""
    npm.write({"using.mts": code})
    options = f"--strict --target es2022 --module node16 {NODE_TYPES}"
    # A node that is not closed would keep the program alive.
    assert npm.run(f"tsc {options} using.mts && timeout {PATIENCE_S} node using.mjs") == "true\ntrue\n"
