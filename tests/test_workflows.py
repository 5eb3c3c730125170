"""The workflows cannot run here, so these tests check what is known to break them."""

import re
from pathlib import Path

FOLDER = Path(__file__).parents[1] / ".github/workflows"
FIRST_ON_NODE_24 = {"upload": 6, "download": 7}


def test_no_artifact_action_runs_on_node_20():
    text = "".join(path.read_text() for path in FOLDER.glob("*.yml"))
    used = re.findall(r"actions/(\w+)-artifact@v(\d+)", text)
    assert used
    assert [(name, major) for name, major in used if int(major) < FIRST_ON_NODE_24[name]] == []


def test_user_namespaces_are_allowed_before_the_portable_tests():
    text = (FOLDER / "packages.yml").read_text()
    assert text.index("apparmor_restrict_unprivileged_userns=0") < text.index("run: make portable")
