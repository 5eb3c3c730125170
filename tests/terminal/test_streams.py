"""Characters that the system's encoding lacks, in output."""

import json
import subprocess
import sys

import pytest

from kits.terminal_kit import ENV, run
from kukuri_sidecar.terminal.screen import print_json

SAY = "from kukuri_sidecar.terminal.streams import prepare; prepare(); print('庭 ─ ✔ \\ud800')"


@pytest.mark.long
def test_a_command_prints_where_its_characters_do_not_exist() -> None:
    """This happens in a pipe on Windows, whose encoding is the code page of the language."""
    sick = run("doctor", PYTHONIOENCODING="ascii")
    assert (sick.returncode, sick.stderr) == (1, "")
    assert "The DHT is switched off" in " ".join(sick.stdout.split())
    assert json.loads(run("doctor", "--json", PYTHONIOENCODING="ascii").stdout)["results"]


def test_what_cannot_be_said_is_a_question_mark() -> None:
    for encoding, said in (("utf-8", "庭 ─ ✔ ?"), ("ascii", "? ? ? ?")):
        env = {**ENV, "PYTHONIOENCODING": encoding}
        printed = subprocess.run([sys.executable, "-c", SAY], capture_output=True, check=True, env=env).stdout
        assert printed.decode().splitlines() == ["庭 ─ ✔ ?" if sys.platform == "win32" else said]


def test_a_line_of_json_has_no_unicode_line_break(capsys: pytest.CaptureFixture[str]) -> None:
    print_json({"text": "庭\x85\u2028\u2029"})
    assert capsys.readouterr().out == '{"text":"庭\\u0085\\u2028\\u2029"}\n'
