"""Transfers over slow, shallow and reordering lines use the line without flooding it."""

from math import inf
from statistics import median

import pytest

from kits.cases import slow
from kits.quic_flows import transfer
from kukuri_sidecar.proto.quic.congestion import FLOOR_PACKETS, NAME, BandwidthModel

THREE = (NAME,) * 3


@pytest.mark.repeated
@pytest.mark.parametrize(("bits_per_s", "most_s"), [(256e3, 0.4), (128e3, 0.7), (64e3, 1.3)])
def test_our_own_flows_do_not_take_each_other_for_rivals(bits_per_s, most_s):
    assert transfer(bits_per_s, 0.1, 4, 60, flows=THREE, apart_s=4).queue_s < most_s


@pytest.mark.rest
# A latecomer takes the queue for distance, until a drain has corrected that.
@pytest.mark.parametrize("seconds", [40, *slow(240)])
def test_three_downloads_keep_a_deep_buffer_short(seconds):
    got = transfer(1e6, 0.04, 4, seconds, flows=THREE, apart_s=4)
    assert got.used > 0.9
    assert got.queue_s < 0.3
    assert min(got.shares) > 0.2


@pytest.mark.parametrize("rtt_s", [0.01, 0.04])
@pytest.mark.repeated
def test_a_shallow_buffer_wastes_little(rtt_s):
    got = transfer(2e6, rtt_s, 0.02, 8)
    assert got.used > 0.85
    assert got.sent_ratio < 1.2


def test_late_packets_are_not_sent_again():
    got = transfer(10e6, 0.04, 0.1, 2, late_share=0.17, late_s=0.015)
    assert got.used > 0.85
    assert got.sent_ratio < 1.12


def test_a_queue_that_never_drops_stays_short():
    got = transfer(128e3, 0.1, inf, 60)
    assert got.used > 0.9
    assert got.queue_s < 0.3


@pytest.mark.parametrize(
    ("bits_per_s", "rtt_s", "loss"), [(30e3, 0.7, 0), (64e3, 0.1, 0.05), (64e3, 2.5, 0.05)]
)
@pytest.mark.repeated
def test_three_flows_do_not_fill_the_buffer_of_a_narrow_line(bits_per_s, rtt_s, loss):
    """With loss, the queue of a single run lies anywhere between 1 and 3.5 s."""
    seeds = range(5 if loss else 1)
    runs = [transfer(bits_per_s, rtt_s, 4, 200, flows=THREE, loss=loss, seed=1 + n) for n in seeds]
    assert min(got.used for got in runs) > 0.6
    assert median(got.queue_s for got in runs) < 2.5


@pytest.mark.long
def test_cubic_does_not_starve_us_in_a_deep_buffer():
    assert min(transfer(2e6, 0.04, 0.3, 30, flows=(NAME, "cubic"), apart_s=20).shares) > 0.3


@pytest.mark.parametrize("cause", ["queue of others", "busy cpu", "new path"])
def test_delay_that_is_not_our_queue_leaves_the_window_alone(cause):
    model, now = BandwidthModel(max_datagram_size=1_200), 0.0
    for n in range(3_000):
        rtt_s = 0.4 if n >= 100 else 0.01
        if cause == "busy cpu":
            rtt_s = 0.4 if n % 10 == 9 else 0.01
            now += rtt_s
        else:
            now += 0.01
        if cause == "new path" and n == 100:
            model.path_changed()
        model.bytes_in_flight = 1_200 if cause == "queue of others" else model.congestion_window
        model.on_bytes_acked(1_200)
        model.on_rtt_measurement(now=now, rtt=rtt_s)
        assert n < 10 or model.congestion_window >= FLOOR_PACKETS * 1_200
