"""Runs the Python recipe of docs/guides/keychain.md with GNOME Keyring, on a D-Bus of the test's own."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kukuri_client import TestNetwork

from install.guides import blocks
from install.projects import INSTALLERS
from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(sys.platform != "linux", reason="the Secret Service is for Linux"),
    pytest.mark.needs("dbus-daemon", "dbus-send", "gnome-keyring-daemon"),
]

# This bus starts no services, so a prompt for the password fails as if the user had dismissed it.
BUS = """<busconfig><listen>{}</listen><policy context="default">
<allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
</policy></busconfig>"""
APP = """
import json
from kukuri_client import Kukuri
key = storage_key("garden", Path("app"))
with Kukuri.open("garden", storage_key=key, data_dir="profile", **json.loads(sys.argv[1])) as node:
    print("opened", node.id)
"""


class Desktop:
    """A user's session. It inherits no variable that leads to the real one."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.env = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "XDG_RUNTIME_DIR": str(home),
            "DBUS_SESSION_BUS_ADDRESS": f"unix:path={home}/bus",
            "DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={home}/bus",
            "KUKURI_TEST_GUARD": "1",
            "PYTHONPATH": f"{ROOT}/sidecar:{ROOT}/packages/python:{INSTALLERS}/keyring",
            "PYTHON_KEYRING_BACKEND": "keyring.backends.null.Keyring",  # The recipe must not take this.
        }

    def run(self, *line: str) -> str:
        """Return the last line that a program prints."""
        done = subprocess.run(
            line, cwd=self.home, env=self.env, capture_output=True, text=True, timeout=DEADLINE_S
        )
        return (done.stderr if done.returncode else done.stdout).strip().rpartition("\n")[2]

    @contextmanager
    def daemon(self, name: str, *line: str, stdin: bytes = b"") -> Iterator[None]:
        """Run a program, and wait until it has its name on the bus."""
        ask = [
            "dbus-send",
            "--print-reply",
            "--dest=org.freedesktop.DBus",
            "/",
            "org.freedesktop.DBus.NameHasOwner",
        ]
        with subprocess.Popen(line, env=self.env, stdin=subprocess.PIPE) as process:
            try:
                process.stdin.write(stdin)
                process.stdin.close()
                while not self.run(*ask, f"string:org.freedesktop.{name}").endswith("true"):
                    assert process.poll() is None
                    time.sleep(0.05)
                yield
            finally:
                process.kill()

    def keychain(self, *, is_unlocked: bool):
        line = ["gnome-keyring-daemon", "--foreground", "--components=secrets"]
        if is_unlocked:
            return self.daemon("secrets", *line, "--unlock", stdin=b"thorn")
        return self.daemon("secrets", *line)

    def files(self) -> dict[Path, bytes]:
        paths = [*self.home.glob("profile/**/*"), *self.home.rglob("*.keyring")]
        return {path: path.read_bytes() for path in paths if path.is_file()}


@pytest.fixture
def desktop() -> Iterator[Desktop]:
    with tempfile.TemporaryDirectory() as home:  # A socket's path must be short.
        desktop = Desktop(Path(home))
        Path(home, "bus.conf").write_text(BUS.format(desktop.env["DBUS_SESSION_BUS_ADDRESS"]))
        with desktop.daemon("DBus", "dbus-daemon", f"--config-file={home}/bus.conf"):
            yield desktop


def test_the_recipe_keeps_one_key_whatever_the_keychain_does(desktop: Desktop) -> None:
    [recipe] = blocks(ROOT / "docs/guides/keychain.md", "python")
    with TestNetwork(command(), env=desktop.env) as network:
        options = json.dumps({"config": network.config, "command": command()})

        def start() -> str:
            return desktop.run(sys.executable, "-c", recipe + APP, options)

        assert "InitError" in start()
        with desktop.keychain(is_unlocked=False):  # So far it has only its collection in memory.
            assert "InitError" in start()
        assert not desktop.files()

        with desktop.keychain(is_unlocked=True):
            first = start()
        assert first.startswith("opened")

        before = desktop.files()
        with desktop.keychain(is_unlocked=False):
            assert "KeyringLocked" in start()
        assert desktop.files() == before
        with desktop.keychain(is_unlocked=True):
            assert start() == first

        shutil.rmtree(desktop.home / ".local/share/keyrings")
        with desktop.keychain(is_unlocked=True):
            assert "has lost the key" in start()
            (desktop.home / "app/storage-key").unlink()
            assert "RpcError: initialize" in start()
            (desktop.home / "profile").rename(desktop.home / "aside")
            assert start().startswith("opened")
