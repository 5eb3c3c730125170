"""``--selftest`` uses a real profile, and leaves the user's files and the network alone."""

import os
import subprocess

import pytest

from rpc.process import REAL, ROOT

pytestmark = [pytest.mark.long, pytest.mark.real_start]


def selftest(tmp_path, hook, **variables):
    """Run it with an audit hook in each of its processes."""
    (tmp_path / "sitecustomize.py").write_text(
        f"import os, sys\ndef hook(event, args):\n    {hook}\nsys.addaudithook(hook)"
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


def test_it_sends_nothing_whatever_the_environment_says(tmp_path):
    done = selftest(
        tmp_path,
        "if event in ('socket.sendto', 'socket.sendmsg', 'socket.getaddrinfo'): os._exit(9)",
        KUKURI_SIDECAR_OFFLINE="false",
        kukuri_sidecar_dht__mode="no such mode",
    )
    assert (done.returncode, done.stderr) == (0, "")
