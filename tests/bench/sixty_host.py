"""The sidecars of `make bench-sixty`: how they are started, asked and watched. Linux."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from host import Host, Program, cpu_seconds, memory, peak_rss_mb, request
from https_relay import Relay

from peers.sidecar import LOOPBACK, Json

PATIENCE_S = 900.0
QUIET_S, QUIET_SHARE = 1.0, 0.25


class Version(NamedTuple):
    """A sidecar's command, the folder with its code, and the relay to which it connects."""

    name: str
    command: Sequence[str]
    folder: Path
    relay: Relay | None = None

    def config(self) -> Json:
        return LOOPBACK | {"relay": {"urls": [self.relay.url] if self.relay else []}}

    def without_relay(self) -> Version:
        """Return it for comparing CPU times, to which connecting would add the same for every profile."""
        return self._replace(relay=None)


class Cost(NamedTuple):
    cpu_s: float | None
    mb: float


@contextmanager
def own_network() -> Iterator[list[str]]:
    """Yield the prefix for a network with only a loopback, as profiles remember the town's addresses."""
    hold = ["unshare", "--map-root-user", "--net", "sh", "-c", "ip link set lo up && echo up && read _"]
    with subprocess.Popen(hold, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        if not holder.stdout.readline():
            raise RuntimeError("this benchmark needs network namespaces: run it as root")
        yield ["nsenter", f"--target={holder.pid}", "--user", "--net", "--preserve-credentials"]


def require(is_true: object, what: str) -> None:
    """Refuse a figure whose calls have not done their work."""
    if not is_true:
        raise RuntimeError(f"the benchmark expected {what}")


class Sidecar(Host):
    """A running sidecar. Its events are read and dropped."""

    def __init__(self, version: Version, *arguments: str) -> None:
        trusting = version.relay.trusting if version.relay else ()
        super().__init__(Program([*trusting, *version.command, *arguments], b""))
        self._version = version
        self._last_id = 0
        self.messages = 0  # So many have come from cursors.

    def __enter__(self) -> Sidecar:
        return self

    def initialize(self, profile: Path, storage_key: bytes | None = None) -> Json:
        sealed = {"storage_key_hex": storage_key.hex()} if storage_key else {}
        config = self._version.config()
        answer = self.ask("initialize", api_version=1, data_dir=str(profile), config=config, **sealed)
        self.require_relay()
        return answer

    def require_relay(self) -> None:
        """Raise RuntimeError if its version has a relay, and it is not connected to that."""
        if self._version.relay:
            self._version.relay.require_home(lambda: self.ask("node.info"))

    def ask(self, method: str, **params: Any) -> Json:
        return self.ask_all([(method, params)])[0]

    def ask_all(self, calls: Iterable[tuple[str, Json]]) -> list[Json]:
        """Send all calls at once, and return their results."""
        waiting = {}
        for method, params in calls:
            self._last_id += 1
            waiting[self._last_id] = method
            self.write(request(method, params, self._last_id))
        results = {}
        while waiting:
            answer = self._read()
            if method := waiting.pop(answer.get("id"), ""):
                require("result" in answer, f"a result of {method}, not {answer.get('error')}")
                results[answer["id"]] = answer["result"]
        return [results[one] for one in sorted(results)]

    def read_messages(self, count: int) -> None:
        """Read on until ``messages`` has reached a number."""
        while self.messages < count:
            self._read()

    def _read(self) -> Json:
        frame: Json = json.loads(self.read_line(PATIENCE_S))
        event = frame.get("params", {})
        self.messages += event.get("type") == "topic.entry" and event["kind"] == "message"
        return frame

    def address(self) -> str:
        return address_in(self.ask("node.info"))

    def rest(self, quiet_s: float = QUIET_S) -> None:
        """Wait until the work in the background is done."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            before, until = self._busy_s(), time.monotonic() + quiet_s
            with suppress(TimeoutError):
                while (left_s := until - time.monotonic()) > 0:
                    self.read_line(left_s)
            if self._busy_s() - before < QUIET_SHARE * quiet_s:
                return
            require(time.monotonic() < deadline, "the sidecar to come to rest")

    def _busy_s(self) -> float:
        """Count the wait for a core too, or else a crowded machine would make any work look like rest."""
        return self.cpu_s() + int(Path(f"/proc/{self.pid}/schedstat").read_text().split()[1]) / 1e9

    def cpu_s(self) -> float:
        return cpu_seconds(self.pid)

    def cost(self) -> Cost:
        """Return the CPU time and the peak memory since the start."""
        return Cost(self.cpu_s(), peak_rss_mb(self.pid))

    def resident_mb(self) -> float:
        return memory(self.pid).rss * 2**20 / 1e6


def address_in(info: Json) -> str:
    first = info["addresses"][0]
    return f"{info['endpoint_id']}@{first if isinstance(first, str) else first['address']}"
