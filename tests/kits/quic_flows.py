"""Bulk flows that share one simulated line. Those of one controller come from one computer."""

from dataclasses import dataclass
from statistics import median

from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.congestion import NAME
from kukuri_sidecar.proto.quic.limits import MIB, QuicLimits


@dataclass
class Outcome:
    shares: list[float]  # Each flow's payload, as a part of the line's rate.
    queue_s: float  # The median wait in the buffer.
    sent_ratio: float  # Bytes sent per byte of payload delivered.

    @property
    def used(self):
        return sum(self.shares)


def transfer(
    bits_per_s,
    rtt_s,
    buffer_s,
    seconds,
    *,
    flows=(NAME,),
    apart_s=0.0,
    loss=0.0,
    seed=1,
    is_live=False,
    **way,
):
    """Start the flows ``apart_s`` apart, then measure for ``seconds``. ``way`` sets the uplink.

    With ``is_live``, the first flow also carries ten signals a second.
    """
    net = QuicNet(seed, latency_s=rtt_s / 2, loss=loss, bandwidth_bps=bits_per_s, queue_s=buffer_s)
    net.is_recording = False
    vars(net.up).update(way)
    patient = {"dial_stall_s": 60, "handshake_deadline_s": 60}
    server = net.host(99, limits=QuicLimits(**patient), host="198.51.100.1")
    senders, clients = [], {}

    def send(seconds):
        end, waits = net.now + seconds, []
        while net.now < end - 1e-6:
            for client, dialled, up in senders:
                if dialled.backlog(up) < MIB - 65_536:
                    dialled.send(up, bytes(MIB - dialled.backlog(up)), is_end=False)
                    client.pump()
            if is_live:
                senders[0][1].send_signal(0, b"here", net.now + 0.2)
                senders[0][0].pump()
            net.run(0.1, max_steps=2_000_000)
            waits.append(net.up.queued_s(net.now))
            server.received.clear()
            server.events.clear()
        return waits

    for n, controller in enumerate(flows, 1):
        if controller not in clients:
            limits = QuicLimits(congestion_control=controller, **patient)
            clients[controller] = net.host(n, limits=limits, host=f"192.0.2.{n}")
        client = clients[controller]
        dialled = client.dial(server, timeout_s=60)
        assert net.run(60, lambda client=client, dialled=dialled: dialled in client.live), client.events
        senders.append((client, dialled, dialled.open_uni()))
        send(apart_s)
    before, net.up.offered_bytes = [dialled.acked(up) for _, dialled, up in senders], 0
    waits = send(seconds)
    sizes = [dialled.acked(up) - old for (_, dialled, up), old in zip(senders, before, strict=True)]
    shares = [8 * size / seconds / bits_per_s for size in sizes]
    return Outcome(shares, median(waits), net.up.offered_bytes / sum(sizes))
