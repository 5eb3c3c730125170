"""Imports the program once, and forks a sidecar for each request of ``peers.forking``: `fork_server.py FD`.

It runs no node itself, so the forks inherit no key, thread or random number, only the seed of ``hash``.
"""

import ctypes
import gc
import json
import os
import pkgutil
import runpy
import socket
import sys
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec

CLONE_NEWNET = 0x40000000
MAX_REQUEST_BYTES = 1 << 18
LATE_FOLDERS = {"blobs", "group", "groups", "history", "replication", "room_files", "shared_state"}
LATE_FOLDERS |= {"account", "direct", "requests", "streams", "topics"}
# What nearly every sidecar imports after its start; older releases lack some.
ON_FIRST_USE = ("cli", "event_loop", "net.file_limit", "rpc.nulls", "terminal.arguments")
DECODED = tuple(f"kukuri_sidecar.{one}." for one in ("assembly", "rooms", "node", "rpc"))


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
    import_module("importlib.metadata")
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
    for number, fd in enumerate(stdio):
        os.dup2(fd, number)
        os.close(fd)


if __name__ == "__main__":
    preload()
    gc.freeze()  # A collection in a fork would otherwise copy every page.
    sys.argv = serve(socket.socket(fileno=int(sys.argv[1])))
    if sys.argv[0] == "-m":
        del sys.argv[0]
        runpy.run_module(sys.argv[0], run_name="__main__")
    else:
        runpy.run_path(sys.argv[0], run_name="__main__")
