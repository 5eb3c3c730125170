"""How both clients start and stop the process."""

from __future__ import annotations

import logging
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Union, cast

from kukuri_client.find import bundled_program, find_sidecar, require_executable

if TYPE_CHECKING:
    from kukuri_client.logs import Log
    from kukuri_client.session import Request

GRACE_S = 2.0  # how long each step of `close` waits, except the last
NO_ANSWER = "the sidecar did not answer `shutdown`, so it may not have saved"

Command = Union[Sequence[str], "os.PathLike[str]"]
Args = Sequence[Union[str, "os.PathLike[str]"]]


def arguments(command: Command | None, args: Args = ()) -> list[str]:
    """Return ``args`` after a path, a whole command, or by default the program that is found."""
    command = command or os.path.abspath(find_sidecar())
    line = [os.fspath(command)] if isinstance(command, (str, os.PathLike)) else list(command)
    require_executable(line[0])
    return line + [os.fspath(one) for one in args]


class Origin:
    """Remembers where the first process was started, so that relative paths mean the same at a restart."""

    def __init__(self) -> None:
        self._line: list[str] = []
        self._folder = _working_folder()

    def line(self, command: Command | None, args: Args) -> list[str]:
        """Return the program and its arguments. Only the first start looks for the program."""
        if not self._line:
            program, *rest = arguments(command, args)
            self._line = [os.path.abspath(program) if os.path.dirname(program) else program, *rest]
        return self._line

    @property
    def folder(self) -> str | None:
        """The folder to start in, if the application has left it and it can still be entered."""
        folder = self._folder
        return folder if folder and folder != _working_folder() and os.access(folder, os.X_OK) else None


def _working_folder() -> str | None:
    try:
        return os.getcwd()
    except OSError:  # It has been deleted.
        return None


def command_for(params: Mapping[str, object], command: Command | None) -> Command | None:
    """Return the command for a sidecar that gets ``params``. No variable chooses who gets a storage key."""
    if command or not params.get("storage_key_hex"):
        return command
    bundled = bundled_program()
    if bundled and os.environ.get("KUKURI_SIDECAR_BIN"):
        logging.getLogger("kukuri").warning(
            "KUKURI_SIDECAR_BIN is ignored, as only the app's own program may get the storage key"
        )
    return [bundled] if bundled else None


def check_receiver(params: Mapping[str, object], found: str | None) -> None:
    """Refuse a storage key for a program that the search has ``found`` although the app has its own."""
    bundled = bundled_program() if found and params.get("storage_key_hex") else None
    if bundled and bundled != found:
        raise PermissionError(
            f"only {bundled} may get the storage key, not {found}: "
            "unset KUKURI_SIDECAR_BIN, or use Kukuri.open"
        )


def with_sigterm_grace(env: Mapping[str, str] | None) -> dict[str, str]:
    """Return the environment of a sidecar that outlasts SIGTERM, so that our own handler can still use it."""
    return {**(os.environ if env is None else env), "KUKURI_SIGTERM_GRACE": "1"}


def options(env: dict[str, str] | None, log: Log | None) -> dict[str, Any]:
    """Return the keyword arguments for ``subprocess.Popen`` or ``anyio.open_process``."""
    return {
        "stdin": subprocess.PIPE,
        "stdout": subprocess.PIPE,
        "stderr": None if log is None else subprocess.PIPE,
        "env": env,
        "start_new_session": True,  # Ctrl-C reaches only the application, which then closes the sidecar
        "creationflags": getattr(subprocess, "CREATE_NO_WINDOW", 0),
    }


def terminate(pid: int) -> None:
    """Ask the process to end. On Windows there is no such signal: it would kill one that is still saving."""
    if sys.platform != "win32":
        with suppress(OSError):  # the process may have exited just now
            os.kill(pid, signal.SIGTERM)


def storage_error_of(shutdown: Request, *, is_late: bool) -> str | None:
    """Return what a process that has exited could not save. ``is_late``: it has not answered at once."""
    if shutdown.is_done and not shutdown.error:
        return cast("str | None", shutdown.result.get("storage_error"))
    return NO_ANSWER if is_late else None


def kill(pid: int) -> None:
    """Kill the process and, except on Windows, its process group."""
    with suppress(OSError):  # the process may have exited just now
        if sys.platform == "win32":
            os.kill(pid, signal.SIGTERM)
        else:
            os.killpg(pid, signal.SIGKILL)
