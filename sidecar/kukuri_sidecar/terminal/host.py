"""A minimal host application. It starts a sidecar, sends requests, and passes events to a callback."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from queue import Empty, SimpleQueue
from types import TracebackType
from typing import Any

Json = dict[str, Any]  # a JSON object, whose values can be any JSON
OnEvent = Callable[[Json], None]
REQUEST_TIMEOUT_S = 60.0
EXIT_TIMEOUT_S = 5.0  # how long to wait for the last words of a sidecar that has failed
KILL_S = 35.0  # The sidecar ends by itself within 1.5 s, or after 30 s more of saving to a slow disk.
STDERR_LINES = 40  # We keep this many of the last lines that the sidecar wrote to stderr.


class RpcError(Exception):
    """A JSON-RPC error response from the sidecar. ``kind`` identifies the error."""

    def __init__(self, error: Json) -> None:
        super().__init__(error["message"])
        self.kind: str = error["data"]["kind"]
        self.details: Json = error["data"]["details"]


class SidecarGone(Exception):
    """The sidecar process has exited or is not responding. ``exit_code`` is None if it still runs."""

    def __init__(self, method: str, exit_code: int | None, stderr: Sequence[str]) -> None:
        ended = "" if exit_code is None else f"ended with exit code {exit_code} and "
        super().__init__(f"the sidecar {ended}did not answer {method}")
        self.exit_code = exit_code
        self.stderr = stderr


class Host:
    """One sidecar process. ``on_event`` is called with each event, in order, on a separate thread."""

    def __init__(
        self,
        arguments: Sequence[str] = (),
        on_event: OnEvent | None = None,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        program = [sys.executable, *(() if getattr(sys, "frozen", False) else ("-m", "kukuri_sidecar"))]
        self._process = subprocess.Popen(  # noqa: S603 - starts this same program
            [*program, "--log-level", "error", *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment,
        )
        self._on_event = on_event
        self._answers: dict[int, SimpleQueue[Json | None]] = {}
        self._last_id = 0
        self._is_closed = False
        self._lock = threading.Lock()
        self._reader = threading.Thread(target=self._read, name="sidecar", daemon=True)
        self._reader.start()
        self._stderr: deque[bytes] = deque(maxlen=STDERR_LINES)
        self._stderr_reader = threading.Thread(
            target=self._stderr.extend, args=(self._process.stderr,), name="stderr", daemon=True
        )
        self._stderr_reader.start()

    def __enter__(self) -> Host:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, exc: BaseException | None, trace: TracebackType | None
    ) -> None:
        """End the sidecar, and wait until it has exited."""
        self.hang_up()
        try:
            self._process.wait(KILL_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def hang_up(self) -> None:
        """Close stdin: the sidecar then leaves its topics and exits."""
        assert self._process.stdin is not None  # noqa: S101 - Popen was given PIPE
        with suppress(OSError):  # It has stopped reading, as it is ending already.
            self._process.stdin.close()

    def call(self, method: str, /, **params: object) -> Json:
        """Send a request and return its result. Raises RpcError and SidecarGone."""
        answers: SimpleQueue[Json | None] = SimpleQueue()
        with self._lock:
            self._last_id = request_id = self._last_id + 1
            self._answers[request_id] = answers
        request = {"jsonrpc": "2.0", "id": request_id, "method": method, "params": params}
        assert self._process.stdin is not None  # noqa: S101 - Popen was given PIPE
        try:
            self._process.stdin.write(json.dumps(request).encode() + b"\n")
            self._process.stdin.flush()
            answer = None if self._is_closed else _await(answers, is_endless=method.startswith("blob."))
        except (OSError, ValueError, Empty):
            answer = None
        finally:
            self._answers.pop(request_id, None)
        if answer is None:
            raise self._gone(method)
        if "error" in answer:
            raise RpcError(answer["error"])
        result: Json = answer["result"]
        return result

    def last_log_lines(self) -> list[str]:
        """Wait for the sidecar to exit, and return the end of its stderr."""
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(EXIT_TIMEOUT_S)
            self._stderr_reader.join(EXIT_TIMEOUT_S)
        return [line.decode(errors="replace").rstrip() for line in self._stderr.copy()]

    def _gone(self, method: str) -> SidecarGone:
        lines = self.last_log_lines()
        return SidecarGone(method, self._process.returncode, lines)

    def _read(self) -> None:
        assert self._process.stdout is not None  # noqa: S101 - Popen was given PIPE
        for line in self._process.stdout:
            message = json.loads(line)
            if message.get("method") == "event":
                if self._on_event:
                    # The callback may print to a closed pipe (`| head`). Ignore that error, because this
                    # thread must keep reading responses.
                    with suppress(BrokenPipeError):
                        self._on_event(message["params"])
            elif message["id"] is None:  # The sidecar could not parse a request, so the error has no id.
                self._answer_all(message)
            elif waiting := self._answers.get(message["id"]):
                waiting.put(message)
        self._is_closed = True
        self._answer_all(None)

    def _answer_all(self, answer: Json | None) -> None:
        for waiting in list(self._answers.values()):
            waiting.put(answer)


def _await(answers: SimpleQueue[Json | None], *, is_endless: bool) -> Json | None:
    """Return the answer. Raises Empty after the time limit, unless the call takes as long as its file."""
    while is_endless:
        with suppress(Empty):  # On Windows, Ctrl-C does not interrupt a wait.
            return answers.get(timeout=0.2)
    return answers.get(timeout=REQUEST_TIMEOUT_S)
