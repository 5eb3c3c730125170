"""What a host sees when its share of a group's log fills."""

from asyncio import sleep

import msgspec

from kukuri_sidecar.wire.group_keys import ADMIN_BYTES, RESERVE_BYTES
from sim.family import founder, guest
from sim.town.town import in_town


@in_town
async def test_health_warns_the_owner_who_can_still_demote(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    person = (await ben.call("group.members"))["person"]
    await ada.call("group.set_role", endpoint_id=person, role="admin")
    await sleep(5)
    heard = len(ada.laptop.events)
    for device in (ada, ben):
        (membership,) = device.laptop.sidecar.node.groups.open.values()
        log = membership.group.log
        log.spent.update(
            {(log.owner.id, is_admin): ADMIN_BYTES + RESERVE_BYTES for is_admin in (True, False)}
        )
    await sleep(10)
    events = map(msgspec.to_builtins, ada.laptop.events[heard:])
    assert "degraded" in [one["changed"].get("storage") for one in events if one["type"] == "health.changed"]
    hers, his = [(await one.laptop.call("health.get"))["components"]["storage"] for one in (ada, ben)]
    assert ("80 %" in hers["detail"], hers["last_error"], his["last_error"]) == (True, "limit_reached", None)
    await ada.call("group.set_role", endpoint_id=person, role="member")
    await sleep(5)
    assert (await ben.call("group.members"))["role"] == "member"
