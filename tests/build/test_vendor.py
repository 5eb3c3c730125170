"""`make vendor` on files alone: what it refuses, keeps and deletes. `make new-test` installs the results."""

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import new_files
import pytest

from install.projects import small_program
from kukuri_sidecar import __version__
from peers.sidecar import ROOT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="uses the tools and programs of Linux")

LIB = "vendor/tauri-plugin-kukuri/src/lib.rs"
RECORD = "vendor/kukuri-sidecar.sums"
# The manifests of 0.10.0 on Linux, which the user has edited on Windows.
BUILD = "gc2a683c3.h0a1b2c3d"
PROGRAM = f"vendor/kukuri-sidecar-linux-x64-0.10.0-{BUILD}.tgz"
PACKAGE = {
    "name": "庭",
    "dependencies": {
        "kukuri-sidecar": f"file:vendor/kukuri-sidecar-0.10.0-{BUILD}.tgz",
        "mine": "file:vendor/mine.tgz",
    },
    "optionalDependencies": {"kukuri-sidecar-linux-x64": f"file:{PROGRAM}"},
}
WHEEL = f"./vendor/kukuri_sidecar-0.10.0+{BUILD}-py3-none-manylinux_2_36_x86_64.whl"
KILLED_AT_THE_SECOND_CHANGE = """
import os, runpy, sys
changes = []
def count(event, arguments):
    path = str(arguments[0]) if event in ("os.rename", "os.remove") else ""
    if path.startswith(os.environ["VENDOR_DIR"]) and os.path.exists(path):
        changes.append(path)
        if len(changes) == 2:
            os._exit(9)
sys.addaudithook(count)
sys.path.insert(0, "build")
runpy.run_path("build/vendor.py", run_name="__main__")
"""


def write(folder: Path, files: dict[str, bytes]) -> Path:
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return folder


def content(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def npm_project(folder: Path, template: str = "node") -> Path:
    files = new_files.project_files(new_files.TEMPLATES[template], "app", "")
    package = json.dumps(PACKAGE, indent="\t", ensure_ascii=False).replace("\n", "\r\n").encode()
    return write(folder, files | {"package.json": package, "vendor/mine.tgz": b"mine"})


def run(folder: Path, program: Path, *script: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, *(script or ["build/vendor.py"]), program]
    env = {"PATH": os.environ["PATH"], "VENDOR_DIR": str(folder), "PYTHONUTF8": "1"}
    return subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True)


def vendor(folder: Path, system: str = "mac", build: str = "first") -> str:
    done = run(folder, small_program(folder.parent, system, build))
    assert done.returncode == 0, done.stderr
    return done.stdout


def refusal(folder: Path) -> str:
    before = content(folder)
    done = run(folder, small_program(folder.parent, "mac"))
    assert (done.returncode, content(folder)) == (1, before)
    assert done.stderr.endswith("Nothing was changed.\n")
    return done.stderr


@pytest.mark.repeated
@pytest.mark.parametrize(
    ("files", "advice"),
    [
        ({"package.json": '{"dependencies": {"kukuri-sidecar": "^0.10"}}'}, "is not a project of `make new`"),
        ({}, "There is no folder"),
        ({"requirements.txt": "flask\n"}, "is not a project of `make new`"),
        ({"package.json": "<<<<<<< HEAD"}, "cannot be read"),
        ({"package.json": "[]"}, "cannot be read"),
        ({"package.json": json.dumps(PACKAGE).replace("vendor/kukuri-sidecar-l", "../l")}, "did not write"),
        ({"requirements.txt": f"{WHEEL}\nKukuri_Sidecar==0.10.0\n"}, "Line 2 of"),
    ],
)
def test_what_is_not_our_project_is_refused(tmp_path: Path, files: dict[str, str], advice: str) -> None:
    folder = write(tmp_path / "app", {name: text.encode() for name, text in files.items()})
    assert advice in refusal(folder)


def test_make_checks_the_folder_as_typed_before_it_builds(tmp_path: Path) -> None:
    name = 'Ada\'s "$5" $(app'
    (tmp_path / name).mkdir()
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "PYTHON": sys.executable}
    done = subprocess.run(
        ["make", "vendor", f"DIR=~/{name}/"], cwd=ROOT, env=env, capture_output=True, text=True
    )
    assert f"{tmp_path / name} is not a project" in done.stderr
    assert done.stdout == ""


def test_a_second_system_joins_and_all_else_in_package_json_stays(tmp_path: Path) -> None:
    folder = npm_project(tmp_path / "app")
    write(folder, {PROGRAM: b"theirs"})
    before = content(folder)
    assert "The program for x86_64-unknown-linux-gnu " in (said := vendor(folder))
    assert " stale" in said
    after = content(folder)
    assert {name for name in before if before[name] != after[name]} == {"package.json"}
    assert after["package.json"].startswith('{\r\n\t"name": "庭",\r\n'.encode())
    about = json.loads(after["package.json"])
    assert list(about["dependencies"]) == ["kukuri-sidecar", "mine"]
    assert list(about["optionalDependencies"]) == ["kukuri-sidecar-linux-x64", "kukuri-sidecar-darwin-arm64"]


def test_requirements_keep_the_lines_extras_and_comments_of_the_user(tmp_path: Path) -> None:
    text = f"\ufeffflask\r\n{WHEEL}[keyring]  # for the key\r\n./vendor/mine-1-py3-none-any.whl"
    folder = write(tmp_path / "app", {"requirements.txt": text.encode()})
    assert f"is missing: there is no {WHEEL[2:]}" in vendor(folder)
    first, linux, client, mac, last, end = (folder / "requirements.txt").read_bytes().decode().split("\r\n")
    assert (first, last, end) == ("\ufeffflask", "./vendor/mine-1-py3-none-any.whl", "")
    assert (
        linux == f'{WHEEL}[keyring] ; sys_platform == "linux" and platform_machine == "x86_64"  # for the key'
    )
    assert "-any.whl[keyring] ; (" in client
    assert '_arm64.whl[keyring] ; sys_platform == "darwin"' in mac


def test_an_upgrade_deletes_only_the_archives_that_we_put_there(tmp_path: Path) -> None:
    folder = npm_project(tmp_path / "app")
    vendor(folder)
    (program,) = folder.glob("vendor/*darwin*")
    (client,) = folder.glob("vendor/kukuri-sidecar-[0-9]*")
    copies = [
        shutil.copy(program, program.with_name(f"kukuri-sidecar-darwin-arm64-0.7.0{end}.tgz"))
        for end in ("", ".bak")
    ]
    with tarfile.open(client, "w:gz") as patched:
        patched.add(folder / "list.mjs", "package/client.mjs")
    assert f"{client.name} was changed" in refusal(folder)
    older = client.rename(client.with_name("kukuri-sidecar-0.7.0-h00000000.tgz"))
    assert f"{older.name} is not used" in vendor(folder, build="second")
    assert [path.exists() for path in (program, older, *copies)] == [False, True, True, True]


@pytest.mark.repeated
@pytest.mark.parametrize("version", ["0.10.0", "10.100.10"])
@pytest.mark.parametrize("template", ["node", "python"])
def test_the_clones_version_replaces_any_other_and_both_are_named(
    tmp_path: Path, template: str, version: str
) -> None:
    folder = tmp_path / "app"
    if template == "node":
        manifest = npm_project(folder) / "package.json"
        manifest.write_bytes(manifest.read_bytes().replace(b"0.10.0", version.encode()))
        linux = f"kukuri-sidecar-linux-x64-{version}-{BUILD}.tgz"
    else:
        linux = Path(WHEEL).name.replace("0.10.0", version)
        lines = f"./vendor/{linux}\n./vendor/kukuri_sidecar-{version}+{BUILD}-py3-none-any.whl\n"
        manifest = write(folder, {"requirements.txt": lines.encode()}) / "requirements.txt"
    said = vendor(write(folder, {f"vendor/{linux}": b"theirs"}))
    assert f"The client was {version} of commit c2a683c3, and is now {__version__} of " in said
    assert f"linux-gnu is stale: it is {version} of commit c2a683c3." in said
    assert "The client was" not in vendor(folder, "linux")
    named = re.findall(r"vendor/kukuri\S*?-(\d[\d.]*)[-+]", manifest.read_text("utf-8"))
    assert named == 3 * [__version__]


def test_edits_of_the_plugin_are_never_overwritten(tmp_path: Path) -> None:
    folder = npm_project(tmp_path / "app", "tauri")
    ours = (folder / LIB).read_bytes()
    write(folder, {LIB: ours + b"// mine"})
    assert f"  {LIB}\n" in refusal(folder)

    # The record tells an older file of ours from an edit, and also a checkout on Windows from one.
    older = subprocess.check_output(["sha1sum"], input=b"blob 6\0older\n").decode()[:40]
    names = [LIB, "vendor/tauri-plugin-kukuri/src/gone.rs", "vendor/tauri-plugin-kukuri/src/edited.rs"]
    record = "".join(f"{older}  {name}\n" for name in names).encode()
    write(folder, {RECORD: record, **dict.fromkeys(names, b"older\r\n"), names[2]: b"mine"})
    vendor(folder)
    assert [content(folder).get(name) for name in names] == [ours, None, b"mine"]

    write(folder, {LIB: ours + b"// mine"})
    assert f"{LIB} keeps your edits" in vendor(folder)
    assert (folder / LIB).read_bytes() == ours + b"// mine"


def test_a_linked_plugin_is_not_written_through(tmp_path: Path) -> None:
    folder = npm_project(tmp_path / "app", "tauri")
    plugin = folder / "vendor/tauri-plugin-kukuri"
    plugin.symlink_to(plugin.rename(tmp_path / "my fork"))
    assert "leads elsewhere" in refusal(folder)


@pytest.mark.repeated
@pytest.mark.parametrize("template", ["python", "tauri"])
def test_a_run_that_is_killed_at_any_step_leaves_a_whole_project(tmp_path: Path, template: str) -> None:
    folder = tmp_path / "app"
    if template == "tauri":
        manifest = npm_project(folder, template) / "package.json"
    else:
        manifest = write(folder, {"requirements.txt": WHEEL.encode()}) / "requirements.txt"
    vendor(folder, "linux")
    shutil.copytree(folder, undisturbed := tmp_path / "undisturbed")
    vendor(undisturbed, "linux", "second")
    program, kills = small_program(tmp_path, "linux", "second"), 0
    while (done := run(folder, program, "-c", KILLED_AT_THE_SECOND_CHANGE)).returncode == 9:
        kills += 1
        named = [part.split('"')[0].split()[0] for part in manifest.read_text().split("vendor/")[1:]]
        assert all((folder / "vendor" / name).is_file() for name in named)
    assert (done.returncode, kills) == (0, 2), done.stderr
    assert content(folder) == content(undisturbed)
