"""The examples in the last release's manual run unchanged with our clients and sidecar.

That release's own tests execute them, in a copy of our tree that has its manual and those tests.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from install.projects import clone
from kits.cases import slow
from peers import released
from peers.sidecar import ROOT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs sh")

# The examples that must fail, each with words of its error, which its step in CHANGELOG.md must quote too.
EXCEPTIONS: dict[tuple[str, str], str] = {}

FROM_THE_RELEASE = (
    *("README.md", "docs", "packages/node/README.md", "packages/python/README.md"),
    *("host-example/yjs/README.md", "tests/install", "packages/node/test"),
)
BUILT = (".venv", ".cache", "dist", "packages/node_modules", "host-example/yjs/node_modules")
INSTALLED = (
    "test_the_example_of_the_readme_shares_its_list_with_a_second_copy",
    "test_the_chats_of_node_and_python_share_a_room[build-0]",
    "test_node_versions[newest-v26.]",
    "test_python_versions[newest-Python 3.15.]",
    "test_the_javascript_passes_strict_tsc[npm-build]",
    "test_the_terminal_app_does_what_it_shows",
    "test_the_page_of_the_yjs_provider_shares_a_document",
)
BARE_RPC = "lines_of_the_readme or first_steps or kill_before or guides_bot or guides_header"
# For each part of the manual, the arguments of the release's pytest.
PARTS = {
    "readmes": [f"tests/install/test_guides.py::{name}" for name in INSTALLED],
    "guides": ["tests/install/test_task_guides.py::test_the_code_does_what_the_page_says"],
    "any-language": ["tests/install/test_any_language.py", "-k", BARE_RPC],
    "own-servers": ["tests/install/test_own_servers.py"],
    "service": ["tests/install/test_service.py::test_the_life_of_the_bot"],
    "keychain-python": ["tests/install/test_keychain.py"],
    "keychain-electron": ["packages/node/test/keychain.test.mjs", "-k", "forked", "--node-test=recipe"],
    "electron": ["packages/node/test/electron_guide.test.mjs", "-k", "forked"],
    "pages": ["packages/node/test/pages.test.mjs"],
    "feed-in-a-page": ["packages/node/test/feed_page.test.mjs"],
    "files-in-a-page": ["packages/node/test/page_files.test.mjs", "--node-test=guide"],
    "react": ["packages/node/test/hooks.test.mjs", "-k", "forked", "--node-test=guide"],
    "tables": ["packages/node/test/tables_page.test.mjs", "--node-test=guide"],
}
# These install from npm's registry.
SLOW_PARTS = {
    "generated-types": ["tests/install/test_any_language.py::test_the_guides_command_generates_types"],
    "tutorial": ["tests/install/test_tutorial.py"],
}


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    tree, release = tmp_path_factory.mktemp("tree"), released.folder_of()
    clone(tree)
    shutil.copytree(ROOT / "tests", tree / "tests", ignore=shutil.ignore_patterns("node_modules", "target"))
    for name in FROM_THE_RELEASE:
        if (release / name).is_dir():
            shutil.rmtree(tree / name)
            shutil.copytree(release / name, tree / name)
        else:
            shutil.copy(release / name, tree / name)
    # The release's test also expects the eighth window to be refused, and that limit is now higher.
    windows = tree / "packages/node/test/electron_guide.test.mjs"
    windows.write_text(re.sub(r"(open <=? )7\b", r"\g<1>15", windows.read_text("utf-8")), "utf-8")
    # With a newer lock file, make would set up again what the other tests are using.
    shutil.copystat(ROOT / "requirements.lock", tree / "requirements.lock")
    for name in BUILT:
        (tree / name).symlink_to(ROOT / name)
    # .gitignore names only folders, and a clone with these links would build into our tree.
    (tree / ".git/info/exclude").write_text("\n".join(BUILT))
    yield tree
    shutil.rmtree(tree)


def markers(folder: Path) -> list[str]:
    project = tomllib.loads((folder / "pyproject.toml").read_text("utf-8"))
    return project["tool"]["pytest"]["ini_options"]["markers"]


@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("part", [*PARTS, *slow(*SLOW_PARTS)])
def test_the_examples_run_unchanged(tree: Path, tmp_path: Path, part: str) -> None:
    report = tmp_path / "report.xml"
    options = [
        "-v",
        f"--junitxml={report}",
        "-o",
        "junit_logging=system-err",
        "-o",
        "markers=" + "\n".join(markers(ROOT) + markers(released.folder_of())),  # We may have dropped one.
        f"--basetemp={tmp_path / 'inner'}",
    ]
    env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    env["PYTHONPATH"] = str(tree / "sidecar")
    line = [sys.executable, "-m", "pytest", *options, *(PARTS | SLOW_PARTS)[part]]
    code = subprocess.run(line, cwd=tree, env=env).returncode
    assert code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED), "the release's tests did not run"

    results = ElementTree.parse(report)  # noqa: S314 - our own pytest wrote it
    failed = {
        one.get("name"): "".join(one.itertext())
        for tag in ("failure", "error")
        for one in results.iterfind(f".//testcase[{tag}]")
    }
    errors = {name: error for (where, name), error in EXCEPTIONS.items() if where == part}
    assert failed.keys() == errors.keys()
    assert [name for name, error in errors.items() if error not in failed[name]] == []
    if (skipped := results.find(".//skipped")) is not None:
        pytest.skip(skipped.get("message"))


def test_an_upgrade_step_quotes_the_error_of_each_exception() -> None:
    changelog = " ".join((ROOT / "CHANGELOG.md").read_text("utf-8").split())
    since_the_release = changelog.partition(f"## {released.LAST_VERSION}")[0]
    assert since_the_release != changelog
    for (part, _), error in EXCEPTIONS.items():
        assert part in PARTS | SLOW_PARTS
        assert error in since_the_release
