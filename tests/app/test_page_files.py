"""`make app-test`: files in a real Tauri window, which is granted no path."""

import os
import subprocess
from pathlib import Path

import pytest
from kukuri_client import Kukuri

from app.kanoko import PAGE, SIDECAR, invoke, window
from kits.room_secrets import PASSWORD

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def test_large_files_travel_both_ways_and_a_wait_is_cancelled(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    def run(code: str, *arguments: object):
        return ada.run(f"return (async () => {{ {code} }})()", *arguments)

    def fetching() -> int:
        return invoke(ada, "call", method="metrics.get", params={})["limits"]["requests_fetching"]["used"]

    bundle = [PAGE / "node_modules/.bin/esbuild", "--bundle", "--preserve-symlinks"]
    client = 'import { Kukuri } from "tauri-plugin-kukuri-api"; window.Kukuri = Kukuri;'
    from PIL import Image  # Only `make app-test` installs it.

    Image.frombytes("RGB", (1300, 1300), os.urandom(3 * 1300 * 1300)).save(tmp_path / "noise.png")
    with (
        window(display, tmp_path / "ada", network) as ada,
        Kukuri.open("ben", ephemeral=True, command=SIDECAR, env=os.environ | network) as ben,
    ):
        room = ben.join("album", password=PASSWORD)
        ada.wait_for("this is you")
        ada.run(subprocess.check_output(bundle, input=client, cwd=PAGE, text=True))
        run("window.room = await (await Kukuri.open()).join(arguments[0])", room.invite())
        show = "const i = new Image(); i.src = await room.url(arguments[0]); await i.decode(); return i.width"
        assert run(show, room.add(tmp_path / "noise.png")) == 1300
        file = run("return room.share(new File(['roses'.repeat(1e6)], 'a.txt'))")
        room.fetch(file, path=tmp_path / "a.txt")
        assert (tmp_path / "a.txt").read_bytes() == b"roses" * 1_000_000

        room.remove_file(gone := room.add(b"gone"))
        run("window.abort = new AbortController()")
        run("room.url(arguments[0], { wait: true, signal: abort.signal })", gone)
        ada.wait("request", fetching)
        run("abort.abort()")
        ada.wait("cancellation", lambda: not fetching())
