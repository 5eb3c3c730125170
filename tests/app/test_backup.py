"""`make app-test`: backup and restore in the example app, through the system's real file dialog."""

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
from kukuri_client import Kukuri

from app.kanoko import SIDECAR, goes, invoke, sidecar_of, window
from app.photographs import choose
from app.test_groups import NAME, create, photograph
from app.test_kanoko import invitation_of, say
from app.webdriver import Window

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]


def open_settings(one: Window) -> None:
    one.run("location.hash = 'settings'")
    one.wait("settings", lambda: one.text(".backup"))


def pick(one: Window, display: str, form: str, path: Path) -> None:
    def xdotool(*words: str) -> str:
        env = os.environ | {"DISPLAY": display}
        return subprocess.run(
            ["xdotool", *words], env=env, capture_output=True, text=True, check=False
        ).stdout

    def windows() -> set[str]:
        return set(xdotool("search", "--onlyvisible", "--class", "kanoko").split())

    def dialog() -> str | None:
        return min(windows() - before, default=None)

    before = windows()
    one.click(f"{form} button")
    xdotool("windowfocus", "--sync", one.wait("dialog", dialog))
    xdotool("key", "alt+Home", "sleep", "1", "key", "ctrl+l", "ctrl+a", "type", str(path))
    accept = "Return" if form == "#save" else "alt+o"
    one.wait("closed dialog", lambda: xdotool("key", accept, "sleep", "1") or not dialog())


def restarted_in(home: Path) -> list[int]:
    """Return the apps that have this test's data folder, as a restarted app has lost its driver."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_app = (process / "comm").read_text() == "kanoko\n"
            if is_app and f"XDG_DATA_HOME={home}\0".encode() in (process / "environ").read_bytes():
                found.append(int(process.name))
    return found


def test_a_group_is_restored_on_another_computer(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    backup, home = tmp_path / "ada.backup", tmp_path / "new"
    with window(display, tmp_path / "lost", network) as ada:
        create(ada, "Ada")
        say(ada, "The key is under the mat.")
        ada.wait_for("under the mat", ".messages")
        unpicked = invoke(ada, "call", method="profile.backup", params={"path": str(backup)})
        assert unpicked["refused"]["kind"] == "not_allowed"
        open_settings(ada)
        assert ada.run("return document.querySelector('#save').checkValidity()") is False
        ada.type("#save [name=password]", "thorn\ue007")
        ada.wait_for("passwords differ", "#save output")
        ada.type("#save [name=again]", "thorn")
        pick(ada, display, "#save", backup)
        ada.wait_for(f"Saved as {backup}", "#save output")
        photograph(ada, "backup-saved")

    with window(display, home, network) as new:
        choose(new, name="Ada", theme="dark", language="ja")
        sidecar_of(new)
        before = invoke(new, "call", method="node.info", params={})["endpoint_id"]
        assert invoke(new, "restore", path=str(backup))["refused"]["kind"] == "not_allowed"
        open_settings(new)
        pick(new, display, "#restore", backup)
        new.wait_for("パスワードが違います", "#restore output")
        photograph(new, "backup-wrong-ja")
        new.type("#restore input", "thorn")
        pick(new, display, "#restore", backup)
        new.wait_for("復元しました", "#restore output")
        photograph(new, "backup-restored-ja")
        new.is_dead = True
        new.run("setTimeout(() => document.querySelector('#restore button').click(), 500)")
        try:
            (kept,) = new.wait("restart", lambda: list(home.glob("*/kukuri.profiles/before-*")))
        finally:
            for pid in restarted_in(home):
                os.kill(pid, signal.SIGKILL)
                assert goes(pid)

    with (
        Kukuri.open("earlier", data_dir=kept, command=SIDECAR, env=os.environ | network) as earlier,
        window(display, home, network) as new,
    ):
        assert earlier.id == before
        new.wait_for(NAME, ".topics")
        new.click(".topics a")
        new.wait_for("The key is under the mat.", ".messages")
        room = earlier.join(invitation_of(new))
        assert next(iter(room.messages(past=True))).data["text"] == "The key is under the mat."
