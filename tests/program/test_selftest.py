"""``--selftest`` uses a real profile, and leaves the user's files and the network alone."""

import os
import subprocess

import pytest

from kits.other_systems import WITHOUT_MLKEM
from rpc.process import REAL, ROOT

pytestmark = [pytest.mark.long, pytest.mark.real_start]


def selftest(tmp_path, hook="pass", first="", **variables):
    """Run it with an audit hook in each of its processes, which run ``first`` before."""
    (tmp_path / "sitecustomize.py").write_text(
        f"{first}\nimport os, sys\ndef hook(event, args):\n    {hook}\nsys.addaudithook(hook)"
    )
    (home := tmp_path / "home 100% é#").mkdir()
    variables |= dict.fromkeys(("HOME", "XDG_DATA_HOME", "TMPDIR"), str(home))
    variables["PYTHONPATH"] = f"{tmp_path}{os.pathsep}{ROOT / 'sidecar'}"
    done = subprocess.run(
        [*REAL, "--selftest"], capture_output=True, text=True, timeout=120, env=os.environ | variables
    )
    assert not list(home.iterdir())
    return done


@pytest.mark.parametrize(("event", "file"), [("sqlite3.connect", "history-"), ("os.rename", "backup")])
def test_it_names_a_module_that_only_storing_needs(tmp_path, event, file):
    hook = f"if event == {event!r} and {file!r} in str(args): import absent_module"
    done = selftest(tmp_path, hook)
    assert (done.returncode, done.stdout) == (70, "")
    assert "absent_module" in done.stderr


def test_it_passes_without_the_hybrid_key_exchange(tmp_path):
    done = selftest(tmp_path, first=WITHOUT_MLKEM)
    assert (done.returncode, done.stderr) == (0, "")


def test_it_fails_if_no_handshake_works(tmp_path):
    first = (
        "from cryptography.hazmat.primitives.asymmetric import x25519\ndel x25519.X25519PrivateKey.generate"
    )
    done = selftest(tmp_path, first=first)
    assert (done.returncode, done.stdout) == (70, "")
    assert "X25519PrivateKey" in done.stderr


def test_it_sends_only_on_loopback_whatever_the_environment_says(tmp_path):
    done = selftest(
        tmp_path,
        "if event == 'socket.getaddrinfo' or event in ('socket.sendto', 'socket.sendmsg') "
        "and args[1][0] != '127.0.0.1': os._exit(9)",
        KUKURI_SIDECAR_OFFLINE="true",
        kukuri_sidecar_dht__mode="no such mode",
    )
    assert (done.returncode, done.stderr) == (0, "")
