"""The questions of all rooms wait for their peer without a task each."""

from functools import partial

import anyio
import pytest

from kits.named_rows import table
from kukuri_sidecar.rooms.room_files.asking_turns import AskingTurns
from kukuri_sidecar.rooms.room_files.questions import ANSWER_S, PARALLEL_QUESTIONS

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]
ROUNDS = 5


@table(
    "takes_s, answers, asked_rounds",
    {
        "a slow peer": (2 * ANSWER_S, True, ROUNDS),
        "one that refuses at once": (0.1, False, ROUNDS),
        "one that hangs": (ANSWER_S, False, 1),
    },
)
async def test_each_question_ends_and_holds_up_no_other_peer(takes_s, answers, asked_rounds):
    ended, began_at = [], anyio.current_time()

    async def ask(peer, is_hopeful):
        await anyio.sleep(takes_s * is_hopeful)
        ended.append((peer, is_hopeful, anyio.current_time() - began_at))
        return answers

    async with anyio.create_task_group() as tasks:
        turns, before = AskingTurns(tasks), len(anyio.get_running_tasks())
        for peer in [b"ben"] * ROUNDS * PARALLEL_QUESTIONS + [b"cem"]:
            turns.add(peer, partial(ask, peer))
        assert len(anyio.get_running_tasks()) - before == PARALLEL_QUESTIONS + 1
    asked = [is_hopeful for peer, is_hopeful, _ in ended if peer == b"ben"]
    assert (len(asked), sum(asked)) == (ROUNDS * PARALLEL_QUESTIONS, asked_rounds * PARALLEL_QUESTIONS)
    assert [at for peer, _, at in ended if peer == b"cem"] == [pytest.approx(takes_s, abs=0.01)]
