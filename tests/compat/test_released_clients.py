"""The clients of the last release pass their own tests with our sidecar."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from peers import released
from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = pytest.mark.long


@pytest.mark.skipif(sys.platform != "linux", reason="a shell script stands for the program")
@pytest.mark.parametrize("language", ["node", "python"])
@pytest.mark.parametrize(
    "subject",
    [pytest.param("requests", marks=pytest.mark.last_release), "rooms", "state", "groups", "account"],
)
def test_a_released_client_drives_our_sidecar(subject: str, language: str, tmp_path: Path) -> None:
    folder, program, mark = released.folder_of(), tmp_path / "sidecar", tmp_path / "started"
    ours = shlex.join(["env", f"PYTHONPATH={ROOT}/sidecar", *command()])
    program.write_text(f'#!/bin/sh\ntouch {shlex.quote(str(mark))}\nexec {ours} "$@"\n')
    program.chmod(0o755)
    # Its long tests would start earlier releases.
    options = ["-m", "not long and not slow", "-p", "no:cacheprovider", f"--basetemp={tmp_path}/inner"]
    name = (
        f"packages/node/test/{subject}.test.mjs"
        if language == "node"
        else f"tests/packages/test_python_{subject}.py"
    )
    line = {
        "node": ["node", name],
        "python": [sys.executable, "-m", "pytest", *options, name],
    }[language]
    env = {name: value for name, value in os.environ.items() if not name.startswith(("KUKURI_", "PYTEST_"))}
    env |= {"KUKURI_SIDECAR_BIN": str(program), "KUKURI_TEST_GUARD": "1", "KUKURI_TEST_REAL_STARTS": "1"}
    env["PYTHONPATH"] = f"{folder}/packages/python:{released.python_path(folder)}"
    subprocess.run(line, cwd=folder, env=env, check=True, timeout=10 * DEADLINE_S)
    assert mark.exists()


def test_the_released_yjs_provider_shares_a_document_with_ours() -> None:
    release = {"folder": str(released.folder_of()), "command": released.command()}
    line = ["node", "--test-name-pattern=beside", f"{ROOT}/host-example/yjs/test/group.test.mjs"]
    subprocess.run(line, env=os.environ | {"KUKURI_TEST_RELEASE": json.dumps(release)}, check=True)
