"""The probes of `make guards` see what decides, also in a child process."""

import subprocess
import sys

from mutants.guards import changed_lines, read_log
from mutants.probes import instrument, without

DOOR = """
def enter(is_member, has_key):
    if not (is_member and has_key):
        return "refused"
    if has_key == "forged":
        raise ValueError
    return has_key
"""


def test_a_child_notes_what_decides_under_the_name_of_its_test(tmp_path, request):
    (package := tmp_path / "house").mkdir()
    (package / "__init__.py").touch()
    (package / "door.py").write_text(DOOR)
    (log := tmp_path / "log").touch()
    guards = instrument(package, ["door.py"], log)
    script = "from house.door import enter; print(enter(True, 7), enter(False, 7))"
    assert subprocess.check_output([sys.executable, "-c", script], cwd=tmp_path).split() == [b"7", b"refused"]
    assert {guard.text: tests for guard, tests in read_log(log, guards)} == {
        "not (is_member and has_key)": [request.node.nodeid],
        "is_member": [request.node.nodeid],
        "has_key": [],
        "has_key == 'forged'": [],
    }
    dropped = without(guards[0], DOOR) + "\nprint(enter(False, 7))"
    assert subprocess.check_output([sys.executable, "-c", dropped]).strip() == b"7"


def test_a_diff_names_its_new_lines():
    diff = "+++ a.py\n@@ -1 +1 @@\n@@ -5,2 +4,0 @@\n+++ b.py\n@@ -0,0 +3,2 @@ def f():\n"
    assert changed_lines(diff) == {"a.py": {1}, "b.py": {3, 4}}
