"""A pytest plugin that runs each `*.test.mjs` by Node's test runner, so both languages share the workers."""

import os
import re
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pytest

from kits import tiers
from peers import forking, stand_ins
from peers.launcher import ROOT

# These take longer, as do the tests of the examples.
LONG = {
    *("bridge", "groups", "hooks", "lasting_rooms", "loops", "pace", "page_files", "pages", "pasted"),
    "signals",
    *("private_files", "queries", "slow_reader", "templates", "types", "values", "vite_channel", "writes"),
    *("enrolment", "feed_page", "inspector_page", "notifications", "tables_life", "tables_page", "timeline"),
    *("electron_guide", "hidden_keys", "muted", "page_types", "react_actions", "vscode_jsonrpc"),
}
# These fork their sidecars, and run once more with the frozen program.
FORKED = {
    "account",
    "alone",
    "backlog",
    "changes",
    "diagnose",
    "early",
    "electron_guide",
    "endings",
    "expiry",
    "feed",
    "files",
    "first_catch_up",
    "inspector",
    "keep",
    "keychain",
    "moderation",
    "open_options",
    "own_writes",
    "packaged",
    "page_feeds",
    "page_guards",
    "page_secrets",
    "previews",
    "provide",
    "reading",
    "realms",
    "refusing",
    "requests",
    "restart",
    "rooms",
    "safe_defaults",
    "secrets",
    "signals",
    "state",
    "streams",
    "tables",
    "tables_edits",
    *("groups", "hooks", "lasting_rooms", "loops", "notifications", "private_files", "provider", "queries"),
    *("tables_life", "timeline", "values"),
}
# Of those, these and the long ones get the frozen program only in `make test-slow`, as many others start it.
FROZEN_WHEN_SLOW = {
    *("feed", "own_writes", "page_feeds", "page_guards", "provide", "requests", "restart", "state", "tables"),
    *("changes", "early", "first_catch_up", "moderation", "packaged", "previews", "realms", "tables_edits"),
    *("endings", "open_options", "reading", "refusing", "safe_defaults", "signals"),
    *("expiry", "page_secrets", "secrets"),
}
SUFFIX = ".test.mjs"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--node-test", help="run only the tests of a Node file whose name has this pattern")


def pytest_collect_file(file_path: Path, parent: pytest.Collector) -> pytest.File | None:
    return NodeFile.from_parent(parent, path=file_path) if file_path.name.endswith(SUFFIX) else None


class NodeFile(pytest.File):
    def collect(self):
        name = self.path.name.removesuffix(SUFFIX)
        is_long = name in LONG or self.path.is_relative_to(ROOT / "host-example")
        can_fork = forking.IS_POSSIBLE and not os.environ.get("KUKURI_SIDECAR_BIN")
        if can_fork and name in FORKED:
            yield self._run("forked", is_long=is_long)
            yield self._run("node", is_long=True, is_slow=is_long or name in FROZEN_WHEN_SLOW)
        else:
            yield self._run("node", is_long=is_long)

    def _run(self, name: str, *, is_long: bool, is_slow: bool = False) -> pytest.Item:
        item = NodeRun.from_parent(self, name=name)
        item.add_marker("node")
        if is_long:
            item.add_marker("long")
        if is_slow:
            item.add_marker("slow")
        tiers.mark([item])  # A run of this file alone has no conftest.py to do it.
        return item


class NodeRun(pytest.Item):
    def runtest(self) -> None:
        line = ["node", "--test-reporter=tap", self.path]  # `--test` would start a second Node for the file.
        if pattern := self.config.option.node_test:
            line.insert(1, f"--test-name-pattern={pattern}")
        with stand_ins.served() if self.name == "forked" else nullcontext({}) as more:
            done = subprocess.run(
                line, cwd=ROOT, env=os.environ | more, capture_output=True, encoding="utf-8", errors="replace"
            )
        passed = re.search(r"^# pass ([1-9]\d*)", done.stdout, re.MULTILINE)
        if done.returncode or not passed:
            pytest.fail(done.stdout + done.stderr, pytrace=False)
        skips = re.findall(r"^ *ok \d+ .* # SKIP ?(.*)", done.stdout, re.MULTILINE)
        outcomes = [("passed", "")] * int(passed[1]) + [("skipped", why) for why in skips]
        self.user_properties.append(("outcomes", outcomes))

    def reportinfo(self):
        return self.path, 0, self.path.name
