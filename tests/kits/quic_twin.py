"""A QUIC connection and its twin without fast paths: with the same input their states must stay equal."""

from __future__ import annotations

import copy
from typing import Any

from aioquic.quic.recovery import QuicPacketRecovery
from aioquic.tls import Epoch

from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.fast_receive import StreamRun
from kukuri_sidecar.proto.quic.fast_send import FastConnection
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.multipath import MultipathConnection


def twin(quic: FastConnection) -> MultipathConnection:
    """Return a copy of a connection that uses no fast path. Keys are shared, all other state is separate."""
    shared: list[Any] = [quic.tls, quic._configuration, quic._logger, *quic._crypto_buffers.values()]
    for pair in [*quic._cryptos.values(), *quic._cryptos_initial.values()]:
        shared += [part for keys in (pair.recv, pair.send) for part in (keys.aead, keys.hp)]
    made, loss = object.__new__(MultipathConnection), object.__new__(QuicPacketRecovery)
    copies = {id(part): part for part in shared if part is not None} | {id(quic): made, id(quic._loss): loss}
    vars(made).update(copy.deepcopy(vars(quic), copies))
    vars(loss).update(copy.deepcopy(vars(quic._loss), copies))
    made.tls = copy.copy(quic.tls)
    made.tls._receive_buffer = quic.tls._receive_buffer.copy()  # it may contain part of a TLS message
    return made


def connected(**limits: object) -> tuple[Any, Any, float]:
    """Return two connections that have exchanged data, and the time.

    They use a fixed acknowledgement delay, as aioquic does.
    """
    net = QuicNet(latency_s=0.001)
    client, server = net.pair(lone_ack_s=QuicLimits().ack_delay_s, **limits)
    dialled, inbound = net.connect(client, server)
    for _ in range(2):
        stream = dialled.open_uni()
        dialled.send(stream, b"before", is_end=False)
    client.pump()
    net.run(1)
    return dialled, inbound, net.now


def events(quic: MultipathConnection) -> list[object]:
    """Return the events for the application, with consecutive stream data joined."""
    told: list[Any] = []
    while (event := quic.next_event()) is not None:
        if isinstance(event, StreamRun) or type(event).__name__ == "StreamDataReceived":
            is_end = getattr(event, "end_stream", False)
            before = told[-1] if told and isinstance(told[-1], tuple) else None
            if before and before[0] == event.stream_id and not before[2]:
                told[-1] = (event.stream_id, before[1] + event.data, is_end)
            else:
                told.append((event.stream_id, event.data, is_end))
        else:
            told.append(event)
    return told


def state(quic: MultipathConnection) -> dict[str, object]:
    """Return all state that affects later packets."""
    space = quic._spaces[Epoch.ONE_RTT]
    return {
        "events": events(quic),
        "closed": quic.close_event,
        "credit": (quic._local_max_data.used, quic._local_max_data.value),
        "packets": (space.expected_packet_number, space.largest_received_packet, space.largest_received_time),
        "acks": (
            list(space.ack_queue),
            space.ack_at,
            space.received_packets._newest,
            space.received_packets._bits,
        ),
        "timer": quic.get_timer(),
        "sent": (sorted(space.sent_packets), space.ack_eliciting_in_flight, space.loss_time),
        "largest_sent": space.largest_sent_packet,
        # Other streams may be queued too, but one with work that is not queued would wait for ever.
        "forgotten": [
            n for n, one in quic._streams.items() if one.is_pending and n not in quic._streams_queue
        ],
        "spin": quic._spin_bit,
        "streams": {
            stream_id: (
                stream.receiver.highest_offset,
                stream.receiver._buffer_start,
                [(chunk.start, bytes(chunk.data)) for chunk in stream.receiver._chunks],
                stream.receiver.is_finished,
                stream.sender._buffer_start,
                list(stream.sender._acked),
                list(stream.sender._pending),
                stream.sender.is_finished,
            )
            for stream_id, stream in quic._streams.items()
        },
    }
