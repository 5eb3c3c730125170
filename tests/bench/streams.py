"""`make bench-streams`: streams of a group beside `blob.get` and dumbpipe. Linux, root.

All runs in network namespaces without a way out: on loopback, and beside TCP on a line of 150 ms. The ways
take turns, so that load affects all of them. Fails if a goal is missed.
"""

import argparse
import socket
import socketserver
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import anyio
from compare import machine
from distance import Side
from host import peak_rss_mb
from rows import Row, median, quantile

from e2e.groups import bring, create
from kits.blob_kit import random_file
from lab.net import lab
from lab.wire import inside
from peers.dumbpipe import connecting, door_of, listening, ticket_from
from peers.isolation import isolate
from peers.sidecar import node

MB = 1_000_000
SIZE, TURNS, ROUND_TRIPS = 100 * MB, 3, 300
CROWD, STALLED, MESSAGES, PAUSE_S = 100, 10, 200, 0.02
ECHO, DOWNLOAD, KEEP_ALIVE, PIECE = b"e", b"d", b"k", bytes(1 << 18)
FAR_S, FAR_SIZE, IDLE, IDLE_SIZE = 0.15, 30 * MB, 8, 2 * MB


class Service(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(OSError):
            if (what := self.request.recv(1)) == KEEP_ALIVE:
                self.request.sendall(bytes(IDLE_SIZE))
                self.request.recv(1)
            elif what == ECHO:
                while data := self.request.recv(64):
                    self.request.sendall(data)
            else:
                while True:
                    self.request.sendall(PIECE)


class Server(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, CROWD


@contextmanager
def asking(port, what, address="127.0.0.1"):
    with socket.create_connection((address, port), timeout=30) as line:
        line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        line.sendall(what)
        yield line


def receive(line, left):
    buffer = bytearray(len(PIECE))
    while left > 0:
        left -= (size := line.recv_into(buffer))
        assert size


def download_s(port, size=SIZE, address="127.0.0.1"):
    begun = time.monotonic()
    with asking(port, DOWNLOAD, address) as line:
        receive(line, size)
        return time.monotonic() - begun


def round_trip_ms(port):
    times = []
    with asking(port, ECHO) as line:
        for _ in range(ROUND_TRIPS):
            begun = time.perf_counter()
            line.sendall(bytes(64))
            assert len(line.recv(64)) == 64
            times.append(1e3 * (time.perf_counter() - begun))
    return median(times)


async def blob_s(provider, getter):
    with tempfile.TemporaryDirectory() as folder:
        added = await provider.call("blob.add", path=str(random_file(Path(folder, "a"), SIZE)))
        begun = time.monotonic()
        await getter.call("blob.get", ticket=added["ticket"], path=f"{folder}/b")
        return time.monotonic() - begun


async def crowd(ada, ben, topic, port):
    """All download without end, and some read nothing. The messages go the way of the downloads."""
    counts, late_ms = [0] * (CROWD - STALLED), []

    def read(number, line):
        buffer = bytearray(len(PIECE))
        with suppress(OSError):
            while size := line.recv_into(buffer):
                counts[number] += size

    with ExitStack() as stack:
        lines = [stack.enter_context(asking(port, DOWNLOAD)) for _ in range(CROWD)]
        for number, line in enumerate(lines[STALLED:]):
            threading.Thread(target=read, args=(number, line), daemon=True).start()
        await anyio.sleep(8)  # The system's buffers of the stalled ones take megabytes.
        before, begun = list(counts), time.monotonic()
        for _ in range(MESSAGES):
            sent = time.perf_counter()
            await ada.publish(topic, bytes(256))
            await ben.wait("topic.message")
            late_ms.append(1e3 * (time.perf_counter() - sent))
            await anyio.sleep(PAUSE_S)
        rates = [
            (now - then) / MB / (time.monotonic() - begun) for now, then in zip(counts, before, strict=True)
        ]
        unread = (await ben.call("metrics.get"))["limits"]["stream_unread_bytes"]["used"]
    peaks, p99 = [peak_rss_mb(host.process.pid) for host in (ada, ben)], quantile(late_ms, 0.99)
    return [
        Row(f"{STALLED} of {CROWD} stalled: held by the sidecar", f"{unread / MB:.1f} MB", "> 0", unread > 0),
        Row(
            "the others",
            f"{sum(rates):.0f} MB/s, each {min(rates):.2f} to {max(rates):.2f}",
            "all go on",
            min(rates) > 0,
        ),
        Row(
            "messages meanwhile",
            f"p50 {median(late_ms):.0f}, p99 {p99:.0f}, at most {max(late_ms):.0f} ms",
            "p99 <= 100",
            p99 <= 100,
        ),
        Row(
            "peak memory of sender and receiver",
            f"{peaks[0]:.0f} and {peaks[1]:.0f} MB",
            "< 100",
            max(peaks) < 100,
        ),
    ]


async def beside_others(ada, ben, ports):
    runs = []
    for _ in range(TURNS):
        seconds = [await anyio.to_thread.run_sync(download_s, port) for port in ports[:2]]
        trips = [await anyio.to_thread.run_sync(round_trip_ms, port) for port in ports]
        runs.append([SIZE / MB / one for one in (*seconds, await blob_s(ada, ben))] + trips)
    ours, theirs, blob, our_ms, their_ms, plain_ms = map(median, zip(*runs, strict=True))
    added, their_added = our_ms - plain_ms, their_ms - plain_ms
    return [
        Row(
            "rate beside blob.get",
            f"{ours / blob:.2f} ({ours:.0f} and {blob:.0f} MB/s)",
            ">= 0.8",
            ours >= 0.8 * blob,
        ),
        Row("rate beside dumbpipe", f"{ours / theirs:.2f} ({ours:.0f} and {theirs:.0f} MB/s)"),
        Row("added to a round trip", f"{added:.2f} ms", "<= 2", added <= 2),
        Row("that beside dumbpipe", f"{added / their_added:.1f} ({added:.2f} and {their_added:.2f} ms)"),
    ]


def far_rates(host, service, door):
    """Return the rates of TCP, of a stream with its dial, and of one beside idle ones."""
    with inside(host.name), ExitStack() as stack:
        seconds = [download_s(service[1], FAR_SIZE, service[0]), download_s(door, FAR_SIZE)]
        for line in [stack.enter_context(asking(door, KEEP_ALIVE)) for _ in range(IDLE)]:
            receive(line, IDLE_SIZE)
        return [FAR_SIZE / MB / one for one in (*seconds, download_s(door, FAR_SIZE))]


async def far(*, frozen):
    def node_at(host):
        return node(frozen=frozen, prefix=host.prefix, config=Side(host.prefix, host.address).config)

    with lab(delay_s=FAR_S / 2) as net:
        there, here = net.host(), net.host()
        with inside(there.name):
            server = Server(("", 0), Service)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        port = server.server_address[1]
        async with node_at(there) as ada, node_at(here) as ben:
            await ada.call("stream.listen", peers=[ben.endpoint_id], alpn="bench", port=port)
            door = await ben.call("stream.forward", alpn="bench", peer=ada.address)
            tcp, *ours = await anyio.to_thread.run_sync(far_rates, here, (there.address, port), door["port"])
            peak = max(peak_rss_mb(host.process.pid) for host in (ada, ben))
    names = "at 150 ms beside TCP", f"that with {IDLE} idle connections"
    return [
        Row(name, f"{rate / tcp:.2f} ({rate:.1f} and {tcp:.1f} MB/s)", ">= 0.8", rate >= 0.8 * tcp)
        for name, rate in zip(names, ours, strict=True)
    ] + [Row("peak memory at 150 ms", f"{peak:.0f} MB", "< 100", peak < 100)]


async def near(port, *, frozen):
    async with listening(None, port) as listener, node(frozen=frozen) as ada, node(frozen=frozen) as ben:
        topic = await create(ada)
        await bring(ada, topic, ben)
        await ada.call("stream.listen", topic_id=topic, alpn="bench", port=port)
        door = await ben.call("stream.forward", topic_id=topic, alpn="bench", peer=ada.endpoint_id)
        rows = await crowd(
            ada, ben, topic, door["port"]
        )  # First, so that the files do not count in its memory.
        async with connecting(None, await ticket_from(listener)) as connector:
            rows += await beside_others(ada, ben, [door["port"], (await door_of(connector))["port"], port])
    return rows


async def main(port, *, frozen, only):
    rows = await near(port, frozen=frozen) if only != "far" else []
    rows += await far(frozen=frozen) if only != "near" else []
    print(*rows, sep="\n")
    return any(row.reached is False for row in rows)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", action="store_true", help="run from the sources, not the frozen program")
    parser.add_argument("--only", choices=("near", "far"), help="run only on loopback, or only at 150 ms")
    args = parser.parse_args()
    print(machine())
    isolate()
    server = Server(("127.0.0.1", 0), Service)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    sys.exit(anyio.run(partial(main, server.server_address[1], frozen=not args.source, only=args.only)))
