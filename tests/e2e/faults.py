"""A small world in which one thing at a time is broken, and what `diagnostics.run` should say of it.

Everything is real: a DHT, a pkarr relay, a DNS server and a friend, each on a host of a lab; every patient
has a host of its own, so that many can be ill at once.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from e2e.hosts import new_topic
from lab.net import Host, Lab
from peers.launcher import with_wrong_clock
from peers.serve import serving
from peers.sidecar import ROOT, Json, Sidecar, command, node, sidecar

PEERS = ROOT / "tests" / "peers"
NOBODY = "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8"  # an example of the reference


@dataclass
class World:
    """What everybody needs who is well."""

    net: Lab
    friend: Sidecar
    stranger: str  # speaks another protocol
    nobody: Host  # a machine without a program
    topic: str
    config: Json
    full_relay: str  # a URL


@dataclass
class Patient:
    """Who is diagnosed: what the fault does to it before it starts."""

    host: Host
    config: Json
    topic: str
    bootstrap: list[str]
    options: Json = field(default_factory=dict)
    program: list[str] | None = None
    needs: ExitStack = field(default_factory=ExitStack)


@asynccontextmanager
async def world(net: Lab) -> AsyncIterator[World]:
    """Start the DHT, the record servers and the friend."""
    async with AsyncExitStack() as stack:

        async def serve(mode: str, *arguments: str) -> Json:
            host = net.host()
            bind = [part.format(host=host.address) for part in arguments]
            return (await stack.enter_async_context(serving(mode, *bind, prefix=host.prefix))).line

        dhts = [await serve("dht", "--bind", "{host}:6881") for _ in range(1)]
        more = [
            await serve("dht", "--bind", "{host}:6881", "--bootstrap", dhts[0]["addresses"][0])
            for _ in range(2)
        ]
        records = await serve("pkarr-relay", "--bind", "{host}:80", "--dns", "{host}:53")
        relay, full = [
            f"http://{(await serve('relay', '--bind', '{host}:80', *room))['addresses'][0]}/"
            for room in ((), ("--max-clients", "1"))
        ]
        config: Json = {
            "relay": {"urls": [relay]},
            "net": {"bind_v6": None},
            "dht": {"bootstrap_nodes": [one["addresses"][0] for one in [*dhts, *more]]},
            "dns": {"servers": records["dns_addresses"], "origins": ["iroh.test."]},
            "pkarr": {"relays": [f"http://{records['addresses'][0]}"]},
        }
        topic = new_topic()
        friend = await stack.enter_async_context(node(prefix=net.host().prefix, config=config))
        await friend.join(topic)
        other = net.host()
        stranger = stack.enter_context(running(other, "other_protocol.py", other.address))
        guest = await stack.enter_async_context(
            node(prefix=net.host().prefix, config={"relay": {"mode": "only", "urls": [full]}})
        )
        if guest.info["relay_url"] is None:
            await guest.wait("node.changed", relay_url=full)
        yield World(net, friend, stranger, net.host(), topic, config, full)


@contextmanager
def running(host: Host, program: str, *arguments: str) -> Iterator[str]:
    """Run a program of tests/peers that says one line of JSON and ends with its stdin."""
    line = [*host.prefix, sys.executable, str(PEERS / program), *arguments]
    pipe, env = (
        subprocess.PIPE,
        {"PYTHONPATH": str(ROOT / "sidecar"), "PATH": "/usr/bin:/usr/sbin:/bin:/sbin"},
    )
    with subprocess.Popen(line, stdin=pipe, stdout=pipe, text=True, env=env) as process:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())


# --- what can be wrong -----------------------------------------------------------------------------------


def nothing(world: World, patient: Patient) -> None:
    """A healthy machine."""


def no_firewall_hole(world: World, patient: Patient) -> None:
    patient.host.ip("rule add pref 10 ipproto udp prohibit")


def silent_firewall(world: World, patient: Patient) -> None:
    """UDP vanishes, but for DNS, as behind many an office's firewall."""
    patient.host.ip(
        "route add default dev lo table 99",
        "rule add pref 10 ipproto udp dport 53 lookup main",
        "rule add pref 11 ipproto udp lookup 99",
    )


def no_address(world: World, patient: Patient) -> None:
    patient.host.ip("addr flush dev eth0")


def no_way_out(world: World, patient: Patient) -> None:
    """A wire that leads nowhere."""
    patient.host.ip("route replace default dev lo", "route del 10.201.0.0/16 dev eth0")


def dht_off(world: World, patient: Patient) -> None:
    patient.config["enable_dht"] = False
    patient.config["bootstrap_peers"] = []
    patient.bootstrap = []


def dht_hosts_gone(world: World, patient: Patient) -> None:
    patient.config["dht"] = {"bootstrap_nodes": [f"{world.nobody.address}:{port}" for port in (1, 2, 3)]}


def dht_hosts_silent(world: World, patient: Patient) -> None:
    patient.config["dht"] = {"bootstrap_nodes": [f"10.201.250.{last}:6881" for last in (1, 2, 3)]}


def dns_dead(world: World, patient: Patient) -> None:
    patient.config["dns"] = {**patient.config["dns"], "servers": ["10.201.250.1:53", "10.201.250.2:53"]}


def pkarr_dead(world: World, patient: Patient) -> None:
    patient.config["pkarr"] = {"relays": [f"http://{world.nobody.address}"]}


def relay_dead(world: World, patient: Patient) -> None:
    patient.config["relay"] = {"urls": [f"http://{world.nobody.address}/"]}


def relay_full(world: World, patient: Patient) -> None:
    patient.config["relay"] = {"urls": [world.full_relay]}


def only_relay_dead(world: World, patient: Patient) -> None:
    """Nothing but a relay is allowed, so that the seed cannot be reached either."""
    patient.config["relay"] = {"mode": "only", "urls": [f"http://{world.nobody.address}/"]}


def wrong_identity(world: World, patient: Patient) -> None:
    _, _, address = world.friend.address.partition("@")
    patient.bootstrap = [f"{NOBODY}@{address}"]


def peer_offline(world: World, patient: Patient) -> None:
    patient.bootstrap = [f"{NOBODY}@10.201.250.1:9"]


def other_protocol(world: World, patient: Patient) -> None:
    patient.bootstrap = [world.stranger]


def other_topic(world: World, patient: Patient) -> None:
    patient.topic = new_topic()


def wrong_clock(world: World, patient: Patient) -> None:
    patient.program = with_wrong_clock(600)


def login_page(world: World, patient: Patient) -> None:
    """The access point answers for the relay's address."""
    relay = patient.config["pkarr"]["relays"][0].removeprefix("http://")
    host, _, port = relay.partition(":")
    patient.host.ip(f"addr add {host}/32 dev lo")
    patient.needs.enter_context(running(patient.host, "login_page.py", host, port or "80"))


def no_room(world: World, patient: Patient) -> None:
    """One place, and two peers that are wanted."""
    patient.config["max_peers"] = 1
    patient.bootstrap.append(world.stranger)


def small_disk(world: World, patient: Patient) -> None:
    """A disk of its own for the profile."""
    folder = patient.needs.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs", folder], check=True)
    patient.needs.callback(subprocess.run, ["umount", "-l", folder], stderr=subprocess.DEVNULL)
    patient.options["data_dir"] = folder


def fill(world: World, patient: Patient) -> None:
    photos = Path(patient.options["data_dir"]) / "photos"
    with suppress(OSError), photos.open("wb", buffering=0) as file:  # until the disk is full
        while True:
            file.write(bytes(4096))


def unplug(world: World, patient: Patient) -> None:
    """The folder goes, as with a stick that is pulled out."""
    subprocess.run(["umount", "-l", patient.options["data_dir"]], check=True)
    Path(patient.options["data_dir"]).rmdir()


Break = Callable[[World, Patient], None]


@dataclass(frozen=True)
class Fault:
    """Strikes ``before`` the start or ``after`` it, when the patient is well. ``cause`` must come first."""

    name: str
    cause: str | None
    advice: str | None
    before: Break = nothing
    after: Break = nothing


FAULTS = (
    Fault("healthy", None, None),
    Fault("UDP refused by a local firewall", "udp.egress", "udp_blocked_locally", no_firewall_hole),
    Fault("the same, later", "udp.egress", "udp_blocked_locally", after=no_firewall_hole),
    Fault("UDP swallowed by the network", "udp.egress", "udp_blocked", silent_firewall),
    Fault("the same, later", "udp.egress", "udp_blocked", after=silent_firewall),
    Fault("no address", "udp.egress", "offline", no_address),
    Fault("no address, later", "udp.egress", "offline", after=no_address),
    Fault("a wire that leads nowhere", "udp.egress", "no_internet", no_way_out),
    Fault("the same, later", "udp.egress", "no_internet", after=no_way_out),
    Fault("DHT switched off", "dht.enabled", "dht_off", dht_off),
    Fault("DHT hosts refuse", "dht.bootstrap", "dht_hosts_dead", dht_hosts_gone),
    Fault("DHT hosts silent", "dht.bootstrap", "dht_hosts_dead", dht_hosts_silent),
    Fault("DNS servers dead", "dns.resolver", "dns_dead", dns_dead),
    Fault("pkarr relay dead", "pkarr.relays", "pkarr_dead", pkarr_dead),
    Fault("relay dead", "relay.each", "relay_dead", relay_dead),
    Fault("relay full", "relay.each", "relay_refuses", relay_full),
    Fault("the only way is a dead relay", "relay.each", "relay_dead", only_relay_dead),
    Fault("wrong id of the seed", "bootstrap.each", "peer_wrong_identity", wrong_identity),
    Fault("seed offline", "bootstrap.each", "peer_offline", peer_offline),
    Fault("seed speaks another protocol", "peer.version", "peer_other_protocol", other_protocol),
    Fault("another topic name", "topic.same_id", "compare_topic_ids", other_topic),
    Fault("clock 10 min ahead", "clock.skew", "clock_wrong", wrong_clock),
    Fault("captive portal", "captive_portal", "captive_portal", login_page),
    Fault("no room for a wanted peer", "limits", "max_peers_reached", no_room),
    Fault("disk full", "profile", "disk_unwritable", small_disk, fill),
    Fault("disk gone", "profile", "disk_unwritable", small_disk, unplug),
)


@dataclass(frozen=True)
class Outcome:
    """What the patient was told, and how long after the first result the last one came."""

    fault: Fault
    results: list[Json]
    took_s: float

    @property
    def claims(self) -> list[Json]:
        return [one for one in self.results if one["status"] in ("fail", "warn")]

    @property
    def is_right(self) -> bool:
        if self.fault.cause is None:
            return not self.claims
        first = self.claims[0] if self.claims else {"id": None, "advice_id": None}
        return (first["id"], first["advice_id"]) == (self.fault.cause, self.fault.advice)

    def __str__(self) -> str:
        said = ", ".join(f"{one['id']} ({one['advice_id']})" for one in self.claims) or "nothing is wrong"
        return f"{'ok   ' if self.is_right else 'WRONG'} {self.took_s:4.1f} s  {self.fault.name:34}{said}"


def well(world: World, host: Host) -> Patient:
    """Somebody whom nothing ails yet."""
    return Patient(host, dict(world.config), world.topic, [world.friend.address])


async def examine(world: World, fault: Fault, host: Host) -> Outcome:
    """Break one thing, run the diagnostics."""
    patient = well(world, host)
    with patient.needs:
        fault.before(world, patient)
        patient.config["bootstrap_peers"] = patient.bootstrap
        line = patient.program or command()
        async with sidecar(prefix=patient.host.prefix, line=line) as ill:
            await ill.initialize(config=patient.config, **patient.options)
            await ill.join(patient.topic)
            if fault.after is not nothing:
                await ill.wait("topic.state", topic_id=patient.topic, state="joined")
                fault.after(world, patient)
            answer = await ill.call("diagnostics.run")
            told_ms = [event["ts_ms"] for event in ill.events if event["type"] == "diagnostics.result"]
            return Outcome(fault, answer["results"], (max(told_ms) - min(told_ms)) / 1000)
