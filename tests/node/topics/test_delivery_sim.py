"""A few seeds of `make sim-delivery`. `python -m sim.delivery --seed N -v` explains a failure."""

from pathlib import Path
from random import Random

import pytest

from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from sim.delivery import simulate
from sim.delivery_plan import START_S, Plan, Talk
from sim.delivery_run import Run
from sim.judge import judge


@pytest.mark.parametrize(
    "number", [0, 6, 11, 68, 72, 438, 694, 799, pytest.param(17, marks=pytest.mark.long)]
)
@pytest.mark.repeated
def test_hosts_see_the_delivery_contract_kept(number: int) -> None:
    verdict = simulate(number)
    assert verdict.faults == []
    assert verdict.counts["heard"]


@pytest.mark.parametrize("number", [0, 11, 72])
@pytest.mark.repeated
def test_a_private_topic_keeps_the_contract_too(number: int) -> None:
    verdict = simulate(number, is_private=True)
    assert verdict.faults == []
    assert verdict.counts["heard"]


@pytest.mark.parametrize(
    ("method", "broken", "fault"),
    [
        (
            "_expire",
            lambda history, now: (setattr(history, "_expire_at", now + 60), history.offer()),
            "not silent",
        ),
        ("add_retraction", lambda *_, **__: None, "retracted text is stored"),
    ],
)
def test_the_judge_finds_a_broken_history(
    monkeypatch: pytest.MonkeyPatch, method: str, broken, fault: str
) -> None:
    monkeypatch.setattr(TopicHistory, method, broken)
    assert fault in {one.partition(":")[0] for one in simulate(799).faults}


@pytest.mark.anyio
@pytest.mark.long
async def test_5000_messages_at_1000_a_second_are_never_held_back(rng: Random, tmp_path: Path) -> None:
    talk = Talk(0, START_S, 5000, per_s=1000, max_bytes=256, keep_share=1, confirm_share=0)
    plan = Plan(
        True, False, False, loss=0, bytes_per_s=100e6, joins_at=[0, 0], clocks_ms=[0, 0], talks=[talk]
    )
    run = Run(plan, rng, tmp_path)
    await run.play()
    verdict = judge(run.hosts, is_mild=True)
    assert (verdict.faults, verdict.counts) == ([], {"heard": 5000})
    assert run.hosts[0].sent[-1].at < START_S + 5  # in virtual time; one refusal would cost 20 ms
