"""`make app-test`: the project of `make new TEMPLATE=tauri`, built and used in two real windows."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from app.kanoko import ROOT, SIDECAR, TARGET, window
from app.webdriver import Window

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

PICTURE = ROOT / "templates/tauri/src-tauri/icons/128x128.png"


@pytest.fixture
def program(tmp_path: Path) -> Path:
    folder = tmp_path / "my app"
    make = ["make", "new", "TEMPLATE=tauri", f"DIR={folder}", f"FROZEN={SIDECAR.parent}"]
    subprocess.run(make, cwd=ROOT, check=True)
    build = ["npm", "run", "tauri", "build", "--", "--no-bundle"]
    subprocess.run(build, cwd=folder, env=os.environ | {"CARGO_TARGET_DIR": str(TARGET)}, check=True)
    name = json.loads((folder / "package.json").read_text())["name"]
    # Each run has another name, and would leave another program in the cache.
    return (TARGET / "release" / name).rename(TARGET / "release/new-project")


def found(one: Window, selector: str) -> str:
    one.wait(selector, lambda: one.run("return !!document.querySelector(arguments[0])", selector))
    return selector


def enter(one: Window, label: str, text: str) -> None:
    one.type(found(one, f"[aria-label='{label}']"), f"{text}\ue007")


def test_two_windows_share_a_message_and_a_picture(
    program: Path, display: str, network: dict[str, str], tmp_path: Path
) -> None:
    with (
        window(display, tmp_path / "ada", network, program) as ada,
        window(display, tmp_path / "ben", network, program) as ben,
    ):
        enter(ada, "Name of a new group", "Garden")
        enter(ada, "Your name", "Ada")
        enter(ada, "Message", "Back at six")
        ada.type(found(ada, "[type=file]"), str(PICTURE))
        ada.click(found(ada, "header button"))
        invitation = ada.run("return document.querySelector(arguments[0]).value", found(ada, "aside input"))
        enter(ben, "Paste an invitation", invitation)
        ben.wait_for("Back at six")
        ben.wait("picture", lambda: ben.run("return document.querySelector('img')?.naturalWidth === 128"))
