"""`make bench-account`: one link brings a person's groups to a new device, and one call removes it again.

All are real processes on loopback. The two friends and the account's keeper run the last release. Fails if a
goal is missed.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack

from asking import CONFIG
from compare import machine
from groups import call
from host import Host, Program, peak_rss_mb
from signed import PROFILES

from peers import released
from peers.sidecar import command

LINK_S, REMOVAL_S, MOST_MB = 15, 5, 100
PATIENCE_S, POLL_S = 60, 0.05


def wait(is_done):
    deadline = time.monotonic() + PATIENCE_S
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"not done within {PATIENCE_S} s")
        time.sleep(POLL_S)


def measure(ada, laptop, keeper, friends, count):
    device, owners = call(laptop, "node.info")["endpoint_id"], {}

    def friends_know():
        for topic, friend in owners.items():
            yield any(
                device in one["devices"] for one in call(friend, "group.members", topic_id=topic)["people"]
            )

    for number in range(count):
        friend = friends[number % len(friends)]
        topic = call(friend, "group.create", name=f"group {number}")["topic_id"]
        call(ada, "topic.join", invitation=call(friend, "topic.invite", topic_id=topic)["invitation"])
        call(ada, "group.wait", topic_id=topic)
        owners[topic] = friend
    call(ada, "account.create")
    call(keeper, "topic.join", invitation=call(ada, "account.link", role="keeper")["link"])
    wait(lambda: call(ada, "account.get")["keepers"])

    began = time.perf_counter()
    call(laptop, "account.join", secret=call(ada, "account.link")["link"])
    wait(lambda: [one["status"] for one in call(laptop, "account.get")["rooms"]] == ["in"] * count)
    wait(lambda: all(friends_know()))
    linked = time.perf_counter()
    call(ada, "account.remove", endpoint_id=device)
    wait(lambda: not any(friends_know()))
    return linked - began, time.perf_counter() - linked, max(peak_rss_mb(ada.pid), peak_rss_mb(laptop.pid))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--groups", type=int, default=20)
    parser.add_argument("--source", action="store_true", help="run from the sources, not the frozen program")
    options = parser.parse_args()
    ours, old = command(frozen=not options.source), released.command()
    PROFILES.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PROFILES) as folder, ExitStack() as stack:
        hosts = [stack.enter_context(Host(Program(line, b""))) for line in (ours, ours, old, old, old)]
        config = CONFIG | {"relay": {"mode": "disabled"}}
        for number, host in enumerate(hosts):
            call(host, "initialize", api_version=1, config=config, data_dir=f"{folder}/{number}")
        link_s, removal_s, peak_mb = measure(*hosts[:3], hosts[3:], options.groups)
    print(machine(), "| Groups | Linking | Removal | Peak memory |", "|---" * 4 + "|", sep="\n")
    print(f"| {options.groups} | {link_s:.1f} s | {removal_s:.1f} s | {peak_mb:.0f} MB |")
    is_kept = link_s < LINK_S and removal_s < REMOVAL_S and peak_mb < MOST_MB
    print("all goals are reached" if is_kept else "A GOAL IS MISSED")
    return 0 if is_kept else 1


if __name__ == "__main__":
    sys.exit(main())
