"""`make app-test`: the code and the versions in the Tauri plugin's guide."""

import json
import subprocess
from pathlib import Path

import pytest

from app.kanoko import PAGE, PLUGIN, code_block, sidecar_of, window

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def test_the_guides_page_carries_japanese_and_emoji(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    bundle = [str(PAGE / "node_modules/.bin/esbuild"), "--bundle", "--format=esm", "--preserve-symlinks"]
    code = subprocess.check_output(bundle, input=code_block("README", "js"), cwd=PAGE, text=True)
    console = "{ log: (...words) => { window.logged = words.join(' ') } }"
    with window(display, tmp_path / "ada", network) as ada, window(display, tmp_path / "ben", network) as ben:
        for one in (ada, ben):
            sidecar_of(one)
            one.wait_for("this is you")
            one.run(f"(async (console) => {{ {code} }})({console})")
        assert ben.wait("message", lambda: ben.run("return window.logged")) == "heard: こんにちは 👋"


def test_declared_versions_are_those_of_the_locked_dependencies() -> None:
    command = ["cargo", "metadata", "--locked", "--format-version=1"]
    packages = json.loads(subprocess.check_output(command, cwd=PLUGIN))["packages"]
    needed = [one["rust_version"] for one in packages if one["source"] and one["rust_version"]]
    rust = max(needed, key=lambda version: [int(part) for part in version.split(".")])
    assert {one["rust_version"] for one in packages if not one["source"]} == {rust}
    tauri = next(one["version"] for one in packages if one["name"] == "tauri").rpartition(".")[0]
    assert f"Tauri {tauri} and Rust {rust}" in (PLUGIN / "README.md").read_text()
