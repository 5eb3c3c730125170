"""Has ``subprocess.Popen`` fork sidecars from a process that has already imported the program. Linux only.

The fork becomes a child of the caller, so pipes, signals and exit codes work as after a real start.
Commands that are not the launcher's, and options that a fork cannot honour, get a real start.
"""

import atexit
import ctypes
import inspect
import json
import os
import re
import socket
import subprocess
import sys
import threading
from pathlib import Path

from peers.launcher import DHT_CROWD, RELABELLED, TOY_SIDECAR, WRONG_CLOCK, from_source

PR_SET_CHILD_SUBREAPER = 36
READ_AT_START = ("PYTHON", "LANG", "LC_", "LOCPATH", "TZ", "OPENSSL_", "SQLITE_", "TMPDIR", "LD_PRELOAD")
OTHER_OPTIONS = ("executable", "preexec_fn", "gid", "gids", "uid")
SCRIPTS = [[sys.executable, one] for one in (DHT_CROWD, RELABELLED, TOY_SIDECAR, WRONG_CLOCK)]
IS_POSSIBLE = sys.platform == "linux" and not os.environ.get("KUKURI_TEST_REAL_STARTS")

is_on = False
_servers: dict[tuple, "Server"] = {}
_lock = threading.Lock()
_execute = subprocess.Popen._execute_child


class Server:
    """One ``fork_server.py``, which ends with this process."""

    def __init__(self, env: dict[str, str]) -> None:
        self._line, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        program = [sys.executable, "-P", Path(__file__).with_name("fork_server.py"), str(theirs.fileno())]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with theirs:
            self._process = subprocess.Popen(program, env=env, pass_fds=[theirs.fileno()], **pipes)
        if not self._line.recv(1):
            raise RuntimeError(f"the sidecar cannot be imported:\n{self.close()}")
        atexit.register(self.close)

    def fork(self, request: dict, stdio: list[int]) -> int:
        # We adopt orphans only for this moment, as those of other tests would stay behind as zombies.
        _adopt_orphans(True)
        try:
            socket.send_fds(self._line, [json.dumps(request).encode()], stdio)
            if not (pid := self._line.recv(32)):
                raise RuntimeError(f"the sidecar cannot be forked:\n{self.close()}")
            return int(pid)
        finally:
            _adopt_orphans(False)

    def close(self) -> str:
        """End the server, and return its stderr."""
        atexit.unregister(self.close)
        self._line.close()
        return self._process.communicate()[1].decode(errors="replace")


def install() -> None:
    """Patch ``Popen`` itself, because anyio and our Python client also start sidecars through it."""
    if IS_POSSIBLE:
        subprocess.Popen._execute_child = _fork_or_execute


def _fork_or_execute(process: subprocess.Popen, *arguments) -> None:
    call = inspect.signature(_execute).bind(process, *arguments).arguments
    ends = (call["p2cread"], call["c2pwrite"], call["errwrite"])
    stdio = [number if fd < 0 else fd for number, fd in enumerate(ends)]
    # Python chooses the buffering of a terminal when it starts.
    if not is_on or any(map(os.isatty, stdio)) or not (request := _request(call)):
        return _execute(process, *arguments)
    with _lock:
        if (key := _inherited(request["env"])) not in _servers:
            _servers[key] = Server(request["env"])
        process.pid = _servers[key].fork(request, stdio)
    process._child_created = True
    return process._close_pipe_fds(
        *(call[pipe + end] for pipe in ("p2c", "c2p", "err") for end in ("read", "write"))
    )


def _request(call: dict) -> dict | None:
    has_options = any(call[name] is not None for name in OTHER_OPTIONS) or call["umask"] >= 0
    if has_options or call["shell"] or call["pass_fds"] or not isinstance(call["args"], list | tuple):
        return None
    words, namespace = [*map(os.fsdecode, call["args"])], None
    given = os.environ if call["env"] is None else call["env"]
    env = {os.fsdecode(name): os.fsdecode(value) for name, value in given.items()}
    if words[:3] == ["ip", "netns", "exec"]:
        namespace, words = words[3], words[4:]
    if words[0] == "env":
        del words[0]
        while words and re.match(r"\w+=", words[0]):
            env.update([words.pop(0).split("=", 1)])
    is_sidecar = words[:3] == from_source() or words[:2] in SCRIPTS
    # Of all preloaded libraries, only the faulty disk can read its variables again in a fork.
    if not is_sidecar or ("LD_PRELOAD" in env) != ("DISK_CONTROL" in env):
        return None
    return {
        "words": words[1:],
        "env": env,
        "cwd": os.path.abspath(call["cwd"] or "."),
        "namespace": namespace,
        "new_session": call["start_new_session"],
        "group": call["process_group"],
    }


def _inherited(env: dict[str, str]) -> tuple:
    """Return what a fork takes over from its server, and must therefore be the same as for a real start."""
    thread = Path("/proc/thread-self")
    return (
        *sorted(item for item in env.items() if item[0].startswith(READ_AT_START)),
        *re.findall(r"(?:Umask|SigBlk|SigIgn):.*", (thread / "status").read_text()),
        (thread / "limits").read_text(),
        (thread / "ns/net").readlink(),
    )


def _adopt_orphans(is_wanted: bool) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(is_wanted), 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot adopt a fork: set KUKURI_TEST_REAL_STARTS=1")
