"""A pytest plugin that runs each `*.test.mjs` by Node's test runner, so both languages share the workers."""

import re
import subprocess
from pathlib import Path

import pytest

from peers.launcher import ROOT

# These take longer or need `npm ci`, as do the tests of the examples.
LONG = {
    *("bridge", "groups", "hooks", "lasting_rooms", "loops", "pace", "page_files", "pages", "pasted"),
    *("private_files", "queries", "slow_reader", "templates", "types", "values", "vite_channel", "writes"),
    *("inspector_page", "timeline"),
}
SUFFIX = ".test.mjs"


def pytest_collect_file(file_path: Path, parent: pytest.Collector) -> pytest.File | None:
    return NodeFile.from_parent(parent, path=file_path) if file_path.name.endswith(SUFFIX) else None


class NodeFile(pytest.File):
    def collect(self):
        item = NodeRun.from_parent(self, name="node")
        item.add_marker("node")
        if self.path.name.removesuffix(SUFFIX) in LONG or self.path.is_relative_to(ROOT / "host-example"):
            item.add_marker("long")
        yield item


class NodeRun(pytest.Item):
    def runtest(self) -> None:
        line = ["node", "--test", "--test-reporter=tap", self.path]
        done = subprocess.run(line, cwd=ROOT, capture_output=True, encoding="utf-8", errors="replace")
        passed = re.search(r"^# pass ([1-9]\d*)", done.stdout, re.MULTILINE)
        if done.returncode or not passed:
            pytest.fail(done.stdout + done.stderr, pytrace=False)
        skips = re.findall(r"^ *ok \d+ .* # SKIP ?(.*)", done.stdout, re.MULTILINE)
        outcomes = [("passed", "")] * int(passed[1]) + [("skipped", why) for why in skips]
        self.user_properties.append(("outcomes", outcomes))

    def reportinfo(self):
        return self.path, 0, self.path.name
