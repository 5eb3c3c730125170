"""A request to a member of a private topic beside a `peer.send`, between the same two sidecars on loopback.

One call is open at a time, and the kinds take turns, so that load affects all of them. A request is timed
until its answer, which includes the other host's `topic.respond`. Fails if the ratio breaks the budget.
"""

import argparse
import json
import secrets
import sys
import time
from base64 import b64encode
from typing import Any

from host import LOCAL, Host, Program, request
from rows import median, quantile

from peers.sidecar import command

BUDGET = 3.0
BLOCKS = 10
PAYLOAD = b64encode(bytes(256)).decode()
# The default limits on rates would be measured in place of the calls.
LIMITS = {"publish_per_s": 100_000, "messages_per_s_per_peer": 1_000_000, "bytes_per_s_per_peer": 1 << 30}
CONFIG = {**LOCAL, "enable_dht": False, "limits": LIMITS}


def result(host: Host, method: str, **params: Any) -> Any:
    return json.loads(host.call(request(method, params)))["result"]


def round_trip_us(asker: Host, answerer: Host, line: bytes) -> float:
    start = time.perf_counter()
    asker.write(line)
    event = json.loads(answerer.read_line())["params"]
    if "request_id" in event:
        answer = event["payload_b64"] if event["type"] == "topic.request" else ""
        answerer.write(request("topic.respond", {"request_id": event["request_id"], "payload_b64": answer}))
    response = json.loads(asker.read_line())
    elapsed_s = time.perf_counter() - start
    if "request_id" in event:
        answerer.read_line()
    if "error" in response:
        raise RuntimeError(response["error"])
    return 1e6 * elapsed_s


def measure(program: Program, count: int) -> dict[str, list[float]]:
    with Host(program) as asker, Host(program) as answerer:
        result(asker, "initialize", api_version=1, ephemeral=True, config=CONFIG)
        other = result(answerer, "initialize", api_version=1, ephemeral=True, config=CONFIG)["endpoint_id"]
        key, ticket = secrets.token_hex(32), result(answerer, "node.ticket")["ticket"]
        topic_id = result(answerer, "topic.join", key_hex=key)["topic_id"]
        result(answerer, "events.subscribe", types=["peer.message", "topic.request", "topic.direct"])
        result(answerer, "topic.handle", topic_id=topic_id, names=["echo"], messages=True)
        result(asker, "topic.join", key_hex=key, bootstrap=[ticket])
        to = {"endpoint_id": other, "payload_b64": PAYLOAD}
        lines = {
            "peer.send": request("peer.send", to),
            "topic.request": request("topic.request", {**to, "topic_id": topic_id, "name": "echo"}),
            "topic.send": request("topic.send", {**to, "topic_id": topic_id}),
        }
        us: dict[str, list[float]] = {name: [] for name in lines}
        for block in range(1 + BLOCKS):  # The first warms up.
            for name, line in lines.items():
                sample = [round_trip_us(asker, answerer, line) for _ in range(count // BLOCKS)]
                us[name] += sample if block else []
        return us


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=2000, help="calls of each kind")
    parser.add_argument("--source", action="store_true", help="run from the sources, not the frozen program")
    options = parser.parse_args()
    us = measure(Program(command(frozen=not options.source), b""), options.count)
    ratios = {name: median(sample) / median(us["peer.send"]) for name, sample in us.items()}
    for name, sample in us.items():
        p50, p99 = median(sample), quantile(sample, 0.99)
        print(f"{name:14} p50 {p50:6.0f} us  p99 {p99:6.0f} us  {ratios[name]:.2f} times")
    is_kept = ratios["topic.request"] <= BUDGET
    print(f"a request within {BUDGET:g} times a peer.send: {'ok' if is_kept else 'BROKEN'}")
    return 0 if is_kept else 1


if __name__ == "__main__":
    sys.exit(main())
