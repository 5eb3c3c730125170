"""The blocking client: one sidecar process, with a thread for each of its pipes."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from kukuri_client import launch
from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.feed import Feed
from kukuri_client.forks import Owner, keep_from_children
from kukuri_client.keep import KeptSidecar
from kukuri_client.launch import GRACE_S, Args, Command
from kukuri_client.logs import Log, forward
from kukuri_client.option_types import require_types
from kukuri_client.outbox import Outbox
from kukuri_client.patches import Patch
from kukuri_client.restarts import FIRST_PAUSE_S, OnDown
from kukuri_client.session import ENDING_S, TIMEOUT_S, Request, Session, timeout_of
from kukuri_client.subscription import Subscription
from kukuri_client.waiting import interruptibly

if TYPE_CHECKING:  # `schema` is a stub file, so it cannot be imported at run time
    from typing_extensions import Unpack

    from kukuri_client.schema import Call, EventsSubscribeParams


class Sidecar:
    """One running sidecar process; it ends with this object's ``with`` block, or with this program."""

    def __init__(
        self,
        command: Command | None = None,
        *,
        args: Args = (),
        env: dict[str, str] | None = None,
        log: Log | None = None,
        _origin: launch.Origin | None = None,
    ) -> None:
        """Start ``command``, or the program that ``find_sidecar`` finds, with the further arguments ``args``.

        ``log`` is a logger, or a function that takes each log line. By default the log goes to our stderr.
        The function must not raise, and in the async client it must not block either.
        """
        require_types(command=command, args=args, env=env, log=log)
        origin = _origin or launch.Origin()
        line = origin.line(command, args)
        self._found = None if command else line[0]
        options = launch.options(launch.with_sigterm_grace(env), log)
        self._process: subprocess.Popen[bytes] = subprocess.Popen(line, cwd=origin.folder, **options)
        self._owner = Owner()
        self._owner.claim()
        keep_from_children(self._process)
        assert self._process.stdin is not None
        self._outbox = Outbox(self._process.stdin)
        self._session = Session(self._outbox.put)
        self._reader = _start_thread(self._read)
        self._threads = [self._reader, _start_thread(self._outbox.serve)]
        if log is not None:
            self._threads.append(_start_thread(lambda: self._read_log(log)))

    @classmethod
    def keep(
        cls,
        prepare: Callable[[Sidecar], object],
        command: Command | None = None,
        *,
        args: Args = (),
        env: dict[str, str] | None = None,
        log: Log | None = None,
        on_down: OnDown = lambda reason, pause_s: None,
        first_pause_s: float = FIRST_PAUSE_S,
    ) -> KeptSidecar:
        """Return a sidecar that restarts whenever it dies. Subscribe before ``with`` to miss no event.

        ``prepare`` sets up each new process: it calls ``initialize`` and joins topics. ``on_down`` gets the
        cause of each failure and the seconds until the next start; it runs in a background thread.
        The pause doubles, up to 30 s. What ``config.set`` and ``node.set_offline`` have changed is merged
        into each later ``initialize``, which raises SidecarTooOld if the program is older than this client.
        """
        spawn = partial(cls, command, args=args, env=env, log=log, _origin=launch.Origin())
        return KeptSidecar(spawn, prepare, on_down, first_pause_s)

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process.pid

    @property
    def exit(self) -> SidecarExit | None:
        """How the process ended, or None while it runs."""
        return self._session.exit

    def __enter__(self) -> Sidecar:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def call(self) -> Call:
        """Call a method, as in ``call("topic.list", limit=10, timeout_s=5)``; return its result.

        Raises RpcError, SidecarExit or, by default after 30 s, TimeoutError.
        """
        return self._call

    def _call(self, method: str, /, *, timeout_s: float | None = None, **params: Any) -> Any:
        launch.check_receiver(params, self._found)
        return self._request(method, params, timeout_of(method, timeout_s))

    def subscribe(
        self, *, timeout_s: float = TIMEOUT_S, **params: Unpack[EventsSubscribeParams]
    ) -> Subscription:
        """Subscribe to events. Subscribe before ``initialize`` to miss none.

        ``subscription=events.id, after_seq=n`` replays what followed event ``n``, and ends the loop over
        ``events``. The events of a bare ``call("events.subscribe")`` are dropped until it is resumed so.
        """
        events = Subscription(params, self._owner)
        self._request("events.subscribe", params, timeout_s, events._feed)
        return events

    def wait(self) -> SidecarExit:
        """Wait for the process to exit, and return how it ended."""
        self._owner.require()
        self._reader.join()
        assert self.exit is not None
        return self.exit

    def close(self) -> int:
        """Stop the process and return its exit code.

        The steps are ``shutdown``, end of stdin, SIGTERM, and SIGKILL to the group. Each waits up to 2 s,
        but a sidecar gets 35 s before SIGKILL, as it may be saving to a slow disk.
        In a forked child it does nothing.
        """
        if self._owner.is_elsewhere:
            return 0
        self._session.is_closing = True
        answered = threading.Event()
        shutdown = Request("shutdown", {}, answered.set)
        with ExitStack() as stack:
            is_late = False
            with suppress(RpcError, SidecarExit):
                stack.enter_context(self._session.calling(shutdown))
                is_late = not answered.wait(GRACE_S)
            self._outbox.put(None)
            for wait_s, end in ((GRACE_S, launch.terminate), (ENDING_S, launch.kill)):
                try:
                    self._process.wait(wait_s)
                    break
                except subprocess.TimeoutExpired:
                    end(self.pid)
            code = self._process.wait()
            for thread in self._threads:
                if thread is not threading.current_thread():
                    thread.join(GRACE_S)
        self._session.storage_error = self._session.storage_error or launch.storage_error_of(
            shutdown, is_late=is_late
        )
        return code

    def _request(
        self,
        method: str,
        params: Mapping[str, object],
        timeout_s: float,
        feed: Feed | None = None,
        *,
        patch: Patch | None = None,
    ) -> Any:
        self._owner.require()
        unanswered = threading.Lock()  # An Event would cost several times as much.
        unanswered.acquire()
        request = Request(method, params, unanswered.release, feed, patch=patch)
        with self._session.calling(request):
            interruptibly(partial(unanswered.acquire, True), timeout_s)
            return request.outcome(timeout_s)

    def _read(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as lines:
            for line in lines:
                self._session.receive(line)
        self._outbox.put(None)
        self._session.end(self._process.wait())

    def _read_log(self, log: Log) -> None:
        assert self._process.stderr is not None
        with self._process.stderr as lines:
            for line in lines:
                forward(log, line)


def _start_thread(run: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=run, name="kukuri-sidecar", daemon=True)
    thread.start()
    return thread
