"""`make bench-groups`: opening a group, removing a member, and messages beside those of a private topic.

The owner's log is filled by the production core: first the devices, then removals and admissions in turn.
The owner and one newcomer are real processes on loopback. Fails if a goal is missed.
"""

import argparse
import json
import secrets
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from random import SystemRandom

from compare import machine
from host import LOCAL, Host, Program, peak_rss_mb, request
from rows import median
from signed import LATE_S, MESSAGE_BYTES, PROFILES, RATE
from talk import HERE, SidecarPair, answered, exchange

from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.groups.log_file import RECEIPT, SEEN, SWEPT, VERSION, LogFile
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.persistence.memory import Memory
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import encode_record
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import command

# The default limits on rates would be measured in place of the calls.
LIMITS = {"publish_per_s": 100_000, "messages_per_s_per_peer": 1_000_000, "bytes_per_s_per_peer": 1 << 30}
CONFIG = {**LOCAL, "enable_dht": False, "limits": LIMITS}
MOST_S, MOST_MB, MOST_CPU_RATIO = 1.0, 100, 1.2
REMOVALS = 5


def call(host, method, **params):
    return answered(host, request(method, params))["result"]


def timed(host, method, **params):
    start = time.perf_counter()
    call(host, method, **params)
    return time.perf_counter() - start


def admit(group):
    _, ticket = group.invite("member", 1, wall_ms() + 60_000)
    keys = GroupKeys(group.keys.secret, is_keeper=False, ticket=ticket, person=secrets.token_bytes(32))
    wish = Group(keys, SecretKey(secrets.token_bytes(32)), group.rng, wall_ms).requests()[-1]
    group.admit(group.judge(wish)[0], wish)
    return wish.device


def fill(folder, devices, changes):
    """Extend the log in a profile, leave room for the newcomer, and return the other devices."""
    with closing(Profile.open(folder)) as profile:
        (saved,) = Memory(profile).topics()
        group = Group(saved.keys, identity.choose(None, profile)[0], SystemRandom(), wall_ms)
        file = LogFile(profile, log_name(saved.id))
        for content in filter(None, file.read()):
            if not content.startswith((RECEIPT, SEEN, VERSION)):
                group.log.add(content)
        size, others = len(group.log.entries), [admit(group) for _ in range(devices - 2)]
        for _ in range(changes // 2):
            group.end([group.find(others.pop(0))[0].person])
            others.append(admit(group))
        file.append([*(encode_record(entry.record) for entry in group.log.entries[size:]), SWEPT])
    return others


def measure(program, devices, changes):
    with tempfile.TemporaryDirectory(dir=PROFILES) as folder:
        own, other = ({"api_version": 1, "config": CONFIG, "data_dir": f"{folder}/{name}"} for name in "ab")
        with Host(program) as host:
            call(host, "initialize", **own)
            group = {"topic_id": call(host, "group.create", name="family")["topic_id"]}
            call(host, "shutdown")
        others = fill(Path(folder, "a"), devices, changes)
        with Host(program) as owner, Host(program) as newcomer:
            open_s = timed(owner, "initialize", **own) - timed(newcomer, "initialize", **other)
            enter_s = timed(
                newcomer, "topic.join", invitation=call(owner, "topic.invite", **group)["invitation"]
            )
            enter_s += timed(newcomer, "group.wait", **group)
            assert call(newcomer, "topic.sync", **group)["complete"]
            call(newcomer, "events.subscribe", types=["group.changed"])
            removals_s = []
            for device in others[:REMOVALS]:
                start = time.perf_counter()
                call(owner, "group.remove", **group, endpoint_id=device.hex())
                assert json.loads(newcomer.read_line())["params"]["changes"][0]["endpoint_id"] == device.hex()
                removals_s.append(time.perf_counter() - start)
            peak_mb = max(peak_rss_mb(owner.pid), peak_rss_mb(newcomer.pid))
        log_mb = next(Path(folder, "a").glob("group-*.log")).stat().st_size / 1e6
    print(
        f"| {devices} | {changes:,} | {log_mb:.1f} MB | {open_s:.2f} s | {max(removals_s):.2f} s "
        f"| {enter_s:.2f} s | {peak_mb:.0f} MB |",
        flush=True,
    )
    return max(open_s, *removals_s) < MOST_S and peak_mb < MOST_MB


class GroupPair(SidecarPair):
    def joins(self, first):
        self._topic_id = call(first, "group.create", name="family")["topic_id"]
        return {"invitation": call(first, "topic.invite", topic_id=self._topic_id)["invitation"]}


def compare(line, seconds, turns):
    private = {"key_hex": secrets.token_hex(32), "history": {"forever": True}, "state": {}}
    with tempfile.TemporaryDirectory(dir=PROFILES) as folder:
        where = (Path(line[0]), HERE, *line[1:])
        pairs = (
            SidecarPair(*where, join=private, profiles=Path(folder)),
            GroupPair(*where, profiles=Path(folder)),
        )
        runs = [
            [exchange(pair, rate=RATE, size=MESSAGE_BYTES, seconds=seconds, late_s=LATE_S) for pair in pairs]
            for _ in range(turns)
        ]
    ratio = median(sum(group.cpu_us) / sum(other.cpu_us) for other, group in runs)
    lost, peak_mb = sum(group.lost for _, group in runs), max(max(group.peak_mb) for _, group in runs)
    print(f"{RATE:,} a second: {ratio:.2f} times the CPU of a private topic, {lost} lost, {peak_mb:.0f} MB")
    return ratio <= MOST_CPU_RATIO and not lost and peak_mb < MOST_MB


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--devices", type=int, nargs="*", default=[20, 200])
    parser.add_argument("--changes", type=int, nargs="*", default=[100, 1000])
    parser.add_argument("--seconds", type=float, default=20, help="of messages in each turn")
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--source", action="store_true", help="run from the sources, not the frozen program")
    options = parser.parse_args()
    line = command(frozen=not options.source)
    PROFILES.mkdir(parents=True, exist_ok=True)
    print(machine())
    print(
        "| Devices | Changes | Log | Opening | Removal | A newcomer is in | Peak memory |",
        "|---" * 7 + "|",
        sep="\n",
    )
    kept = [measure(Program(line, b""), one, other) for one in options.devices for other in options.changes]
    kept += [compare(line, options.seconds, options.turns)] if options.turns else []
    print("all goals are reached" if all(kept) else "A GOAL IS MISSED")
    return 0 if all(kept) else 1


if __name__ == "__main__":
    sys.exit(main())
