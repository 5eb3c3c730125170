"""Imports the program once, and forks a sidecar for each request of ``peers.forking``: `fork_server.py FD`.

It runs no node itself, so the forks inherit no key, thread or random number, only the seed of ``hash``.
"""

import ctypes
import gc
import inspect
import json
import os
import pkgutil
import runpy
import signal
import socket
import subprocess
import sys
import threading
import traceback
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from typing import NoReturn

CLONE_NEWNET = 0x40000000
MAX_REQUEST_BYTES = 1 << 18
LATE_FOLDERS = {"blobs", "group", "groups", "history", "replication", "room_files", "shared_state"}
LATE_FOLDERS |= {"account", "direct", "requests", "streams", "topics", "backup", "diagnostics", "leaving"}
# What nearly every sidecar imports after its start; older releases lack some.
ON_FIRST_USE = ("cli", "event_loop", "net.file_limit", "rpc.nulls", "terminal.arguments")
ON_FIRST_USE += (
    "rpc.mistakes",
    "rpc.whole_numbers",
    "wire.secret_checks",
    "terminal.chat",
    "terminal.doctor",
)
DECODED = tuple(f"kukuri_sidecar.{one}." for one in ("assembly", "rooms", "node", "rpc"))
ITSELF = [sys.executable, "-m", "kukuri_sidecar"]

_execute = subprocess.Popen._execute_child


def preload() -> None:
    """Import what most tests would. The program may be any release."""
    import_module("kukuri_sidecar.rpc.server")
    import_module("kukuri_sidecar.rpc.node_task").load()
    import_module("anyio._backends._asyncio")
    layers = (f"kukuri_sidecar.{one}" for one in ("assembly", "rooms", "node", "proto"))
    for layer in map(import_module, filter(find_spec, layers)):
        for module in pkgutil.walk_packages(layer.__path__, f"{layer.__name__}."):
            if module.name.split(".")[2] in LATE_FOLDERS:
                import_module(module.name)
    import_module("ifaddr")
    import_module("cryptography.hazmat.backends.openssl")
    # OpenSSL builds its tables of ciphers on first use.
    import_module("cryptography.hazmat.primitives.ciphers.aead").AESGCM(bytes(16))
    for name in ("importlib.metadata", "anyio._core._fileio", "difflib", "rich.console", "rich.table"):
        import_module(name)
    for name in ON_FIRST_USE:
        with suppress(ModuleNotFoundError):
            import_module(f"kukuri_sidecar.{name}")
    fill_caches()


def fill_caches() -> None:
    """Resolve the annotations of the structs, which each fork would otherwise do on first use."""
    import msgspec

    structs = [msgspec.Struct]
    for struct in structs:
        structs += struct.__subclasses__()
        if struct.__module__.startswith(DECODED):
            with suppress(NameError, TypeError):  # not every struct is meant to be decoded
                msgspec.json.Decoder(struct)
            if struct.__module__.endswith(".config.fields") and (
                nulls := sys.modules.get("kukuri_sidecar.rpc.nulls")
            ):
                nulls._fields(struct)


def serve(line: socket.socket) -> list[str]:
    """Return only in a fork, with the arguments of its Python."""
    line.send(b"!")
    while True:
        data, stdio, _, _ = socket.recv_fds(line, MAX_REQUEST_BYTES, 3)
        if not data:
            os._exit(0)
        ours, theirs = socket.socketpair()
        # The process in the middle ends at once, which hands its child to the test.
        if not (middle := os.fork()):
            if os.fork():
                os._exit(0)
            line.close()
            ours.close()
            with theirs:
                take_on(request := json.loads(data), stdio)
                theirs.send(b"%d" % os.getpid())
                theirs.recv(1)  # The sidecar must not take the process in the middle for its host.
            return request["words"]
        theirs.close()
        for fd in stdio:
            os.close(fd)
        with ours:
            os.waitpid(middle, 0)
            line.send(ours.recv(32))


def take_on(request: dict, stdio: list[int]) -> None:
    if request["namespace"]:
        with open(f"/run/netns/{request['namespace']}") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "cannot enter the network namespace")
    if request["new_session"]:
        os.setsid()
    elif request["group"] >= 0:
        os.setpgid(0, request["group"])
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["env"])
    if "DISK_CONTROL" in os.environ:
        ctypes.CDLL(None).watch_disk()  # of tests/disk/faulty_disk.c
    for number, fd in enumerate(stdio):
        os.dup2(fd, number)
        os.close(fd)


def fork_or_execute(process: subprocess.Popen, *arguments) -> None:
    """Fork the sidecar that a command such as `chat` starts, unless another thread might hold a lock."""
    call = inspect.signature(_execute).bind(process, *arguments).arguments
    stdio = [call["p2cread"], call["c2pwrite"], call["errwrite"]]
    if call["args"][:3] != ITSELF or min(stdio) < 0 or threading.active_count() > 1:
        return _execute(process, *arguments)
    env = dict(os.environ if call["env"] is None else call["env"])
    if not (pid := os.fork()):
        request = {
            "namespace": None,
            "new_session": call["start_new_session"],
            "group": call["process_group"],
        }
        become_sidecar(call["args"][2:], request | {"cwd": call["cwd"] or ".", "env": env}, stdio)
    process.pid, process._child_created = pid, True
    return process._close_pipe_fds(
        *(call[pipe + end] for pipe in ("p2c", "c2p", "err") for end in ("read", "write"))
    )


def become_sidecar(words: list[str], request: dict, stdio: list[int]) -> NoReturn:
    """Drop what a real start would not inherit from the command, and never return into the command."""
    code = 1
    try:
        gc.freeze()  # The command's garbage must not close descriptors whose numbers are used again.
        take_on(request, stdio)
        os.closerange(3, max(map(int, os.listdir("/proc/self/fd"))) + 1)
        for number, usual in ((signal.SIGINT, signal.default_int_handler), (signal.SIGTERM, signal.SIG_DFL)):
            if callable(signal.getsignal(number)):
                signal.signal(number, usual)
        sys.argv = words
        runpy.run_module(words[0], run_name="__main__")
    except SystemExit as end:
        code = end.code
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(code if isinstance(code, int) else 1)


if __name__ == "__main__":
    preload()
    gc.freeze()  # A collection in a fork would otherwise copy every page.
    sys.argv = serve(socket.socket(fileno=int(sys.argv[1])))
    subprocess.Popen._execute_child = fork_or_execute
    if sys.argv[0] == "-m":
        del sys.argv[0]
        runpy.run_module(sys.argv[0], run_name="__main__")
    else:
        runpy.run_path(sys.argv[0], run_name="__main__")
