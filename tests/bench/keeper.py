"""One `serve keeper` process on loopback, and many users who have three enrolled groups of two each. Linux.

The groups and the keeper's profile are made once, and kept in .cache/bench/. The last release and this
checkout take turns on one copy of that profile, with the same users.
"""

import argparse
import asyncio
import gc
import json
import os
import shutil
import socket
import sqlite3
import sys
import tempfile
import time
from collections import Counter
from compileall import compile_dir
from contextlib import asynccontextmanager, closing
from itertools import cycle, islice
from pathlib import Path
from random import Random
from statistics import median

import anyio
import msgspec

from bench.keeper_users import GROUPS_PER_USER, NO_SERVERS, Founded, User, found, seed_of
from bench.rows import Row
from kukuri_sidecar.assembly.servers.enrolled import QUOTA_BYTES
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.assembly.servers.enrolled_table import Row as Enrolment
from kukuri_sidecar.event_loop import make_runner
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.rooms.groups.log_file import LogFile
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.rooms.persistence.memory import Memory
from kukuri_sidecar.wire.keys import SecretKey
from peers import launcher, released
from sim.town.system import OURS, released_program

CACHE = Path(__file__).parents[2] / ".cache" / "bench"
RETURN_S, PATIENCE_S, SETTLE_S, IDLE_S = 180, 600, 40, 120
# A topic notices its last news at its next Shuffle, and only then begins to calm down.
CALM_S = MembershipConfig().shuffle_interval_s + MembershipConfig().calm_after_s
MESSAGES, NEW_GROUPS, NEW_USERS = 100, 20, 16
OLD = released.LAST_VERSION
ROUNDS = 5  # One round alone may also hold a garbage collection, or the keeper's periodic work.


class Keeper:
    def __init__(self, folder):
        self.profile, self._config = folder / "profile", folder / "config.json"
        # The friends who arrive come on top of the default number of peers.
        self._config.write_text(json.dumps(NO_SERVERS | {"log": {"level": "warning"}, "max_peers": 1_200}))
        self._written = Counter()
        # The port is ours also while the keeper is down, as the users go on calling it.
        self._holder = _bound(0)
        self.port = self._holder.getsockname()[1]

    @asynccontextmanager
    async def running(self, command=None):
        options = ["--data-dir", self.profile, "--config", self._config, "--bind", f"127.0.0.1:{self.port}"]
        options += ["--max-topics", "4096"]  # The new groups come on top of the default.
        self._holder.close()
        began, pipe = time.monotonic(), asyncio.subprocess.PIPE
        self._process = process = await asyncio.create_subprocess_exec(
            *(command or launcher.command()),
            "serve",
            "keeper",
            "--enrol",
            *options,
            stdin=pipe,
            stdout=pipe,
            limit=1 << 20,
        )
        try:
            self.line = json.loads(await process.stdout.readline())
            self.start_s = time.monotonic() - began
            yield
        finally:
            began = time.monotonic()
            process.stdin.close()
            with anyio.CancelScope(shield=True):
                self.code, self.stop_s = await process.wait(), time.monotonic() - began
            self._holder = _bound(self.port)

    @property
    def cpu_s(self):
        if self._process.returncode is not None:
            return 0.0  # That of the next run, so far.
        fields = Path(f"/proc/{self._process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    @property
    def peak_mb(self):
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) * 1024 / 1e6

    async def write(self, users, pause_s=0.0):
        for user in users:
            await user.write(user.topic_ids[0])
            self._written[user.topic_ids[0]] += 1
            await anyio.sleep(pause_s)

    async def kept(self, users):
        """Wait until the keeper's files have all that the users wrote; return for how many that is so."""
        waiting = [user.topic_ids[0] for user in users]
        with anyio.move_on_after(PATIENCE_S):
            while waiting:
                await anyio.sleep(0.1)
                while waiting and self._has(waiting[-1]):
                    waiting.pop()
        return len(users) - sum(not self._has(one) for one in waiting)

    def _has(self, topic_id):
        uri = (self.profile / file_name(topic_id, True)).as_uri()
        with closing(sqlite3.connect(f"{uri}?mode=ro", uri=True)) as sql:
            return sql.execute("SELECT count(*) FROM entries").fetchone()[0] >= self._written[topic_id]


def _bound(port):
    holder = socket.socket(type=socket.SOCK_DGRAM)
    holder.bind(("127.0.0.1", port))
    return holder


async def prepare(count):
    """Return the folder with the groups of so many users. The friend of user ``n`` is user ``count + n``."""
    folder = CACHE / f"keeper-{count}"
    if not (folder / "groups").exists():
        shutil.rmtree(folder, ignore_errors=True)
        with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:  # Flushes cost nothing there.
            groups = await _populate(Keeper(Path(scratch)), count)
            shutil.copytree(scratch, folder)
        (folder / "groups").write_bytes(msgspec.msgpack.encode(groups))
    return folder


async def _populate(keeper, count):
    """Have the keeper make the empty stores of one group, and copy them for the others."""

    def enrol(group):
        LogFile(profile, log_name(group.topic_id)).append(group.records)
        device = SecretKey(group.devices[0]).endpoint_id
        row = Enrolment(group.topic_id, group.secret[32:], device, None, QUOTA_BYTES, wall_ms(), "kept")
        EnrolledTable(profile.path).add(row)

    with closing(Profile.open(keeper.profile)) as profile:
        key, rng = identity.choose(None, profile)[0], Random("groups")
        pairs = [(seed_of(one), seed_of(count + one)) for one in range(count)]
        groups = [found(*pair, key, rng) for pair in pairs for _ in range(GROUPS_PER_USER)]
        enrol(groups[0])
    async with keeper.running():
        pass
    with closing(Profile.open(keeper.profile)) as profile:
        [trace] = (memory := Memory(profile)).traces()
        stores = list(profile.path.glob(f"*-{trace.topic_id}.*sqlite*"))
        for group in groups[1:]:
            enrol(group)
            for file in stores:
                shutil.copy(file, str(file).replace(trace.topic_id, group.topic_id.hex()))
        memory.save_traces([msgspec.structs.replace(trace, topic_id=one.topic_id.hex()) for one in groups])
    return groups


class Span:
    """What has been used since its making."""

    def __init__(self, keeper, users):
        self._keeper, self._users = keeper, users
        self._began = self._read()

    def end(self):
        self.s, self.cpu_s, self.users_s, self.bytes = (
            b - a for a, b in zip(self._began, self._read(), strict=True)
        )
        return self

    def beyond(self, idle, name):
        return getattr(self, name) - getattr(idle, name) * self.s / idle.s

    def _read(self):
        carried = sum(sum(one.node.endpoint.carried()) for one in self._users)
        return time.monotonic(), self._keeper.cpu_s, time.process_time(), carried


def spread(costs_s):
    least, middle, most = (1e3 * pick(costs_s) for pick in (min, median, max))
    return f"CPU {middle:.1f} ms ({least:.1f} to {most:.1f})"


async def messages(keeper, users, idle, show):
    costs_s, writers = [], cycle(users)  # The same writers again would find their databases open.
    for _ in range(ROUNDS):
        span, some = Span(keeper, []), list(islice(writers, MESSAGES))
        await keeper.write(some, 0.02)
        assert await keeper.kept(some) == len(some)
        await anyio.sleep(2)
        costs_s.append(span.end().beyond(idle, "cpu_s") / len(some))
    show("A message", spread(costs_s))


async def arrivals(keeper, friends, idle, show):
    costs_s = []
    for at in range(0, len(friends), NEW_USERS):
        span, some = Span(keeper, []), friends[at : at + NEW_USERS]
        for friend in some:
            await friend.go_online()
            await anyio.sleep(0.1)
        with anyio.fail_after(60):
            while not all(one.stored for one in some):  # noqa: ASYNC110 - these nodes drop their events
                await anyio.sleep(0.1)
        await anyio.sleep(3)
        costs_s.append(span.end().beyond(idle, "cpu_s") / len(some))
    show("A friend arrives and catches up", spread(costs_s))


async def new_groups(keeper, users, makers, idle, show):
    costs_s, sizes = [], []
    for maker in makers:
        await maker.create()
        span, own = Span(keeper, users), Span(keeper, [maker])
        for _ in range(NEW_GROUPS):
            await maker.create()
        await anyio.sleep(3)
        costs_s.append(span.end().beyond(idle, "cpu_s") / NEW_GROUPS)
        sizes.append((own.end().bytes + max(0, span.beyond(idle, "bytes"))) / NEW_GROUPS)
    size = median(sizes)
    show("A new group", f"{spread(costs_s)}, {size / 1e3:.0f} kB", "under 50 kB", size < 50_000)


async def measure(tasks, keeper, groups, arguments, show):
    count = len(groups) // GROUPS_PER_USER
    program = released_program() if arguments.released else OURS
    with closing(Profile.open(keeper.profile)) as profile:
        keeper_id = identity.choose(None, profile)[0].endpoint_id
    address = f"{keeper_id.hex()}@127.0.0.1:{keeper.port}"

    async def offline(number):
        user = await User(program, seed_of(number)).start(tasks, offline=True)
        for group in groups[number % count * GROUPS_PER_USER :][:GROUPS_PER_USER]:
            await user.restore(group, address)
        return user

    async def served():
        """Wait until the keeper is a neighbour in all groups; return in how many it is."""
        waiting = [(one.node.topics, topic) for one in users for topic in one.topic_ids]
        with anyio.move_on_after(PATIENCE_S):
            while waiting:
                await anyio.sleep(0.5)
                waiting = [(topics, one) for topics, one in waiting if not topics.knows(one, keeper_id)]
        return len(groups) - len(waiting)

    async def returned(name, span, *, is_ours=True, release=None):
        kept = await keeper.kept(users)
        took_s, beside = span.end().s, release and span.s / release.s
        value = f"{took_s:.0f} s; CPU: keeper {span.cpu_s:.1f} s, users {span.users_s:.1f} s"
        value += f"; {beside:.2f} of {OLD}" if beside else ""
        show(name, value, *((f"{RETURN_S} s", took_s <= RETURN_S, {}, beside) if is_ours else ()))
        for what, reached, wanted in (
            ("messages kept", kept, count),
            ("groups served", await served(), len(groups)),
        ):
            show(f"  {what}", str(reached), str(wanted), reached == wanted)
        return span

    async def rest():
        await anyio.sleep(arguments.calm_s)
        span = Span(keeper, users)
        await anyio.sleep(arguments.idle_s)
        share = span.end().cpu_s / span.s
        return span, share, f"{share:.1%} of a core, {span.bytes / span.s / 1e3:.0f} kB/s"

    def peaked():
        show("  peak memory", f"{keeper.peak_mb:.0f} MB", "under 1,200 MB", keeper.peak_mb < 1_200)

    def stopped():
        show("  stop", f"{keeper.stop_s:.1f} s, exit code {keeper.code}", "exit code 0", keeper.code == 0)

    last = released.command()
    compile_dir(released.folder_of() / "sidecar", quiet=1)  # Or its one start would include that.
    users = [await offline(number) for number in range(count)]
    await keeper.write(users)
    async with keeper.running():
        show("Start", f"{keeper.start_s:.1f} s; CPU {keeper.cpu_s:.1f} s; {keeper.peak_mb:.0f} MB")
        span = Span(keeper, users)
        for user in users:
            tasks.start_soon(user.go_online)
        await returned("All call at once", span)
        await anyio.sleep(SETTLE_S)  # Each restart follows the stop of a keeper that had nothing left to do.
        peaked()
    stopped()

    await keeper.write(users)
    span = Span(keeper, users)
    async with keeper.running(last):
        old_restart = await returned(f"{OLD}: restart while all are online", span, is_ours=False)
        _, old_share, value = await rest()
        show("  idle", value)
        show("  peak memory", f"{keeper.peak_mb:.0f} MB")

    await keeper.write(users)
    span = Span(keeper, users)
    async with keeper.running():
        await returned("Restart while all are online", span, release=old_restart)
        idle, share, value = await rest()
        show("  idle", f"{value}; {share / old_share:.2f} of {OLD}", "under 30%", share < 0.3)
        if not arguments.no_costs:
            # Those whose friends arrive write no more, so that each friend fetches the same.
            visited = min(count - 1, ROUNDS * NEW_USERS)
            await messages(keeper, users[visited:], idle, show)
            friends = [await offline(count + number) for number in range(visited)]
            await arrivals(keeper, friends, idle, show)
            makers = [
                await User(OURS, seed_of(2 * count + number)).start(tasks, keepers=[address])
                for number in range(ROUNDS)
            ]
            await new_groups(keeper, users, makers, idle, show)
        peaked()
    stopped()


async def run(count, arguments):
    rows, prepared = [], await prepare(count)

    def show(*cells):
        rows.append(Row(*cells))
        print(rows[-1], flush=True)

    groups = msgspec.msgpack.decode((prepared / "groups").read_bytes(), type=list[Founded])
    print(f"{count} users, {len(groups)} groups", flush=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        shutil.copytree(prepared / "profile", Path(folder, "profile"))
        os.sync()  # Or the keeper's first flushes would wait for this copy.
        async with anyio.create_task_group() as tasks:
            await measure(tasks, Keeper(Path(folder)), groups, arguments, show)
            tasks.cancel_scope.cancel()
    return rows


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, nargs="+", default=[100, 1_000])
    parser.add_argument("--released", action="store_true", help="the users run the last release")
    parser.add_argument("--no-costs", action="store_true", help="leave out messages, arrivals and new groups")
    parser.add_argument("--idle-s", type=float, default=IDLE_S, help="shorter windows are noisy")
    parser.add_argument("--calm-s", type=float, default=CALM_S, help="the wait before idle CPU is measured")
    arguments = parser.parse_args()
    gc.disable()  # One collection would stall all users for seconds.
    with make_runner() as runner:
        rows = [row for count in arguments.users for row in runner.run(run(count, arguments))]
    return any(row.fails for row in rows)


if __name__ == "__main__":
    sys.exit(main())
