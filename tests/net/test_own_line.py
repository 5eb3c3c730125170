import anyio
import pytest

from kukuri_sidecar.net.own_line import OwnLine
from kukuri_sidecar.proto.patience import MOST_RTT_S, Fixed

pytestmark = pytest.mark.anyio


@pytest.mark.parametrize(
    ("least_s", "samples", "wait_s"),
    [
        (5, [0.1], 5),
        (5, [2], 8),
        (Fixed(5), [2], 5),
        (5, [0.1, 3, 0.1], 5),
        (5, [MOST_RTT_S], 4 * MOST_RTT_S),
        (5, [MOST_RTT_S + 1], 4 * MOST_RTT_S),
    ],
)
async def test_a_running_wait_follows_what_is_measured_meanwhile(least_s, samples, wait_s):
    line = OwnLine()
    with line.move_on_after(least_s) as scope:
        began_at = scope.deadline - least_s
        for sample in samples:
            line.observe(sample)
        assert scope.deadline - began_at == pytest.approx(wait_s)


async def test_a_wait_that_ends_raises():
    with pytest.raises(TimeoutError), OwnLine().fail_after(0):
        await anyio.sleep_forever()
