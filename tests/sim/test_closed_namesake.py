"""A mistyped password is noticed although the room with the data is open without its history or state."""

import pytest

from kits.room_secrets import PASSWORD
from kukuri_sidecar.errors import InvalidParams
from sim.leavers import WRITES, private_room, restart
from sim.town.town import in_town


@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_a_mistyped_password_is_refused_after_a_join_that_opens_no_file(town, what):
    ada, _ = await private_room(town, 2, remember=False)
    await WRITES[what](ada)
    await restart(ada)
    await ada.laptop.call("topic.join", topic="square", password=PASSWORD)
    with pytest.raises(InvalidParams, match=ada.topic_id):
        await ada.laptop.call("topic.join", topic="square", password=PASSWORD + "s")
