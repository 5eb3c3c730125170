"""Runs a thread's function inline, and notes when it reaches what the event loop owns.

The loop owns every object of our program, of asyncio and of anyio, unless it is a value, the thread has just
made it, or ``SHARED`` names it. A thread must call no method of such an object, and get none of ``CORES``.

Each use of the loop's clock or queues is noticed. The rest needs tracing, which would make the town a tenth
slower, so only some runs of each function are traced. ``KUKURI_TEST_ALL_THREADS=1`` traces all.
"""

import gc
import os
import sys
from enum import Enum
from functools import cache, partial

from msgspec import Struct

from sim.town.loop import RUNNING

PACKAGE = "kukuri_sidecar"
LOOP = ("asyncio.", "anyio.", "sim.town.loop.VirtualLoop.", "sim.town.laptop.Laptop._emit.")

CORES = ("proto.", "node.peers.", "node.topics.", "wire.access.", "rooms.groups.membership.")

# What is made for threads: packages, modules, classes and methods. The longest name that fits decides.
SHARED = (
    "assembly.servers.enrolled_marks",
    "assembly.servers.enrolled_register",
    "assembly.servers.enrolled_table",
    "assembly.servers.limit_guard",
    "assembly.servers.record_server.store",
    "node.config",
    "node.dht.memory.DhtMemory.save_nodes",
    "node.profile_mark",
    "node.storage",
    "notes",
    "rooms.backup",
    "rooms.blobs",
    "rooms.blobs.transfers.Transfers._check_files",
    "rooms.groups.log_file",
    "rooms.groups.shared_key.SharedKey._add",
    "rooms.history.acked.Acked.write",
    "rooms.history.places.Places.prepare",
    "rooms.history.side_table.SideTable.write",
    "rooms.persistence.memory.Memory",
    "rooms.replication.saver.Saver._move_damaged",
    "rooms.replication.saver.Saver._remove",
    "rooms.room_files.adders.Adders",
    "rooms.room_files.from_keeper._Copy",
    "rooms.room_files.index",
    "rooms.room_files.mentions",
    "rooms.room_files.receipts.Receipts",
    "rooms.room_files.shelves.SealedShelf.has_folder",
    "rooms.room_files.trash.Trash",
    "terminal",
    "wire",
)
OWNED = (
    "node.storage.database.Database",
    "node.storage.sqlite_file.SqliteFile.reader",
    "node.storage.writer.Writer",
    "rooms.blobs.blobs",
    "rooms.blobs.channels",
    "rooms.blobs.progress",
    "rooms.blobs.providers",
    "rooms.blobs.search",
    "rooms.blobs.streams",
    "rooms.blobs.transfers",
    "rooms.blobs.uploads",
    "wire.access",
)
# These get an object that the loop has just made, and does not use until they return.
BORROWERS = ("rooms.groups.log_saver.read_log",)
TRACED_RUNS = frozenset((1, 64, 1_024))  # of each function in a story

_cleared = {}  # The code that needs no further look, by id, as its hash is slow.


class Threads:
    """Takes the place of anyio's threads and of ``WorkerThread``. ``faults`` has what they did wrong."""

    def __init__(self, loop):
        self.faults = {}
        self.traces_all = bool(os.environ.get("KUKURI_TEST_ALL_THREADS"))
        self._loop, self._runs = loop, {}
        self._kind = None  # of the thread that runs now
        self._made = {}  # What that thread has made, by id.

    async def to_thread(self, function, *arguments, **options):
        return self._run("anyio", function, arguments)

    def work(self, job):
        """Return the result of a job of a ``WorkerThread``."""
        return self._run("worker", job, ())

    def from_thread(self, function, *arguments):
        self.check_cancelled()
        return self._run(None, function, arguments)

    def check_cancelled(self):
        if self._kind != "anyio" and _is_ours():
            self._note("calls `from_thread` outside a thread of anyio", sys._getframe(1))

    def _run(self, kind, function, arguments):
        if not _is_ours():
            return function(*arguments)
        loop, trace, collects = self._loop, sys.gettrace(), gc.isenabled()
        before = self._kind, self._made, loop.on_use
        self._kind, self._made, loop.on_use = kind, {}, kind and self._on_use
        gc.disable()  # Or the thread would be blamed for the finalizers of the loop's garbage.
        if not kind:
            sys.settrace(None)
        elif self.traces_all or self._count(_work_of(function, arguments)) in TRACED_RUNS:
            sys.settrace(self._on_call)  # Unlike a profiler, it hears of no returns and no calls of C.
        try:
            return function(*arguments)
        finally:
            if sys.gettrace() is not trace:
                sys.settrace(trace)
            self._kind, self._made, loop.on_use = before
            if collects:
                gc.enable()

    def _count(self, work):
        self._runs[work] = count = self._runs.get(work, 0) + 1
        return count

    def _on_use(self, name):
        self._note(f"uses the loop's {name} in a thread", sys._getframe(2))

    def _on_call(self, frame, event, argument):
        if id(frame.f_code) not in _cleared:
            self._judge(frame)

    def _judge(self, frame):
        code, module = frame.f_code, frame.f_globals.get("__name__", "")
        name = f"{module}.{code.co_qualname}"
        if name.removeprefix(f"{PACKAGE}.") in BORROWERS:
            sys.settrace(None)
        elif code.co_argcount and code.co_varnames[0] == "self" and _is_owned(name):
            owner = frame.f_locals.get("self")
            if code.co_name == "__init__":
                self._made[id(owner)] = owner
            elif _is_value(type(owner)):
                _cleared[id(code)] = code
            elif id(owner) not in self._made:
                self._note(f"calls {name} in a thread", frame)
        elif module.startswith(f"{PACKAGE}.") and code.co_name != "<module>":
            # Reading an attribute calls nothing, so it shows only in what a function gets.
            cores = [one for one in frame.f_locals.values() if _is_core(type(one))]
            for core in (one for one in cores if id(one) not in self._made):
                self._note(f"hands {name} a {type(core).__name__} in a thread", frame)
            if not cores:
                _cleared[id(code)] = code
        else:
            _cleared[id(code)] = code

    def _note(self, fault, frame):
        """It does not raise, as the program might swallow that."""
        callers = []
        while frame and frame.f_code is not Threads._run.__code__:
            callers.append(frame.f_code.co_qualname)
            frame = frame.f_back
        # Any thread may import and log.
        if not (self._kind and {"<module>", "Logger.handle"}.intersection(callers)):
            self.faults.setdefault(fault, " < ".join(callers[:8]))


def _work_of(function, arguments):
    """Return what names the function that does the work, behind the wrappers that many share."""
    while True:
        if type(function) is partial:
            function, arguments = function.func, function.args
        elif function is next and (frame := getattr(arguments[0], "gi_frame", None)):
            return id(frame.f_code), frame.f_lasti  # Each part of a generator counts by itself.
        elif arguments and callable(arguments[0]):
            function, arguments = arguments[0], ()
        elif (code := getattr(function, "__code__", None)) is None:
            return getattr(function, "__qualname__", None)
        elif (name := "job" if "job" in code.co_freevars else "action") in code.co_freevars:
            function = function.__closure__[code.co_freevars.index(name)].cell_contents
        else:
            return id(code)


def _is_ours():
    """The last release has faults of this kind."""
    laptop = getattr(RUNNING.get(), "laptop", None)
    return laptop is None or laptop.program.package == PACKAGE


@cache
def _is_owned(name):
    if not name.startswith(f"{PACKAGE}."):
        return f"{name}.".startswith(LOOP)
    name = name.removeprefix(f"{PACKAGE}.")
    while name and name not in OWNED:
        if name in SHARED:
            return False
        name = name.rpartition(".")[0]
    return True


@cache
def _is_value(kind):
    return issubclass(kind, (tuple, bytes, str, Enum, Struct, BaseException))


@cache
def _is_core(kind):
    names = (f"{one.__module__}.".removeprefix(f"{PACKAGE}.") for one in kind.__mro__)
    return not _is_value(kind) and any(name.startswith(CORES) for name in names)
