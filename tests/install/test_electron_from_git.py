"""An Electron app that has installed the repository itself, packed by the rules of electron-builder."""

import json
import re
import shutil
import sys
from pathlib import Path
from shlex import join

import pytest

from install.projects import TOOLS, EmptyProject
from peers.launcher import BINARY
from peers.sidecar import ROOT

pytestmark = pytest.mark.long

APP = """const { findSidecar, Sidecar } = require("kukuri-sidecar");
const sidecar = Sidecar.spawn();
sidecar.call("ping").then(() => sidecar.close()).then(() => console.log(findSidecar()));
"""


def test_the_guides_settings_pack_the_program(tmp_path: Path) -> None:
    project = EmptyProject(tmp_path / "project")
    project.prefer(TOOLS / ".bin")
    project.run(join(map(str, [sys.executable, ROOT / "build/npm_folder.py", "git/dist/npm", BINARY.parent])))
    shutil.copy(ROOT / "package.json", project.folder / "git")
    # Inside a dependency, electron-builder skips every folder named node_modules.
    packed = project.folder / "app/node_modules/kukuri-sidecar"
    shutil.copytree(project.folder / "git", packed, ignore=shutil.ignore_patterns("node_modules"))
    electron = {"type": "browser", "resourcesPath": f"{project.folder}/resources"}
    project.write(
        {
            "app/index.js": APP,
            "electron.cjs": f'Object.assign(process, {json.dumps(electron)}).versions.electron = "30.0.0";',
        }
    )
    guide = (ROOT / "docs/guides/electron.md").read_text("utf-8")
    (pattern,) = json.loads(re.search(r"```json\n(.*?)```", guide, re.DOTALL)[1])["asarUnpack"]
    project.run(f"asar pack app app.asar --unpack '{pattern}' && asar extract app.asar resources/app.asar")
    project.run("mv app.asar.unpacked resources")
    program = project.run("node -r ./electron.cjs resources/app.asar")
    assert program.startswith(f"{project.folder}/resources/app.asar.unpacked/node_modules/kukuri-sidecar/")
