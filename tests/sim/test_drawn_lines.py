"""A few lines of `make sweep`, and weak Wi-Fi."""

from statistics import median

import pytest

from sim.drawn_lines import Line, draw, measure
from sim.sweep import FAIR_SHARE, QUEUE_S, USUAL_RATIO


# The second figure is the best of the three others, from `make sweep ARGS="--first 0 --lines 60 -v"`.
@pytest.mark.parametrize(("number", "best"), [(4, 0.94), (13, FAIR_SHARE), (51, 0.96), (59, 0.83)])
def test_a_drawn_line_is_used_without_a_long_queue(number, best):
    got = measure(line := draw(number), seed=number)
    assert got.used >= USUAL_RATIO * best
    assert line.rival or got.queue_s <= QUEUE_S


@pytest.mark.repeated
@pytest.mark.parametrize(("loss", "least"), [(0.12, 0.6), (0.08, 0.8)])
def test_jitter_and_random_loss_are_not_taken_for_a_full_buffer(loss, least):
    """Single runs differ by a quarter."""
    line = Line(4e6, 0.04, 0.1, loss, jitter_s=0.03)
    assert median(measure(line, seed=seed, seconds=10).used for seed in range(3)) >= least


@pytest.mark.long
def test_a_housemates_upload_leaves_a_download_its_line():
    assert measure(Line(5e6, 0.04, 0.6, rival="against", rival_at_s=5, back_share=0.2)).used >= 0.45
