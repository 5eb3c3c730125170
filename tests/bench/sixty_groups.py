"""Founds the 60 groups of `make bench-sixty` in the simulated town, three years ago."""

from __future__ import annotations

import json
import time
from asyncio import sleep
from base64 import b64encode
from pathlib import Path
from random import Random

from kits.account_kit import link, shows, until
from sim.town.keeper import serve
from sim.town.laptop import Laptop
from sim.town.town import Town

GROUPS, DAYS = 60, 3 * 365
STORAGE_KEY = bytes(range(32))
NAME_KEY = ".kukuri/name"
FRIENDS = [f"friend{number}" for number in range(12)]
REMOVALS = 5
# Without servers, no profile remembers a host name that a real sidecar would look up.
CONFIG = {"enable_dht": False, "enable_pkarr": False, "relay": {"mode": "disabled"}}


def set_clock(town: Town, days_ago: float) -> None:
    """Date the town by the real clock, on which the profiles are opened later."""
    town.skip_days((time.time() - town.unix_s) / 86_400 - days_ago)


def device(town: Town, folder: Path, name: str) -> Laptop:
    """Return a laptop whose profile, with its key, is ``folder / name``. Only Ada's is sealed."""
    laptop = town.laptop(CONFIG, router="none")
    laptop._profile, laptop._seed = folder / name, None
    laptop.options = {"storage_key": STORAGE_KEY} if name == "ada" else {}
    return laptop


def id_of(laptop: Laptop) -> str:
    return str(laptop.sidecar.node.endpoint_id.hex())


def address_of(laptop: Laptop) -> str:
    return f"{id_of(laptop)}@{laptop.sidecar.node.local.addresses()[0]}"


async def found(town: Town, folder: Path) -> None:
    """Make Ada's groups, with her phone and a keeper. `rooms.json` lists the friends of each."""
    set_clock(town, DAYS + 15)
    ada, rng = await device(town, folder, "ada").start(), Random(1)
    await sleep(2)
    rooms = {}
    for number in range(GROUPS):
        topic_id = (await ada.call("group.create", name=f"group {number}"))["topic_id"]
        await _name(ada, topic_id, f"group {number}", NAME_KEY)
        await _name(ada, topic_id, "ada")
        rooms[topic_id] = rng.sample(FRIENDS, 5 if number < 5 else 3 if number < 15 else 1)

    # Each guest leaves before the next comes, as online members cost the simulation most.
    former = await _visit(ada, device(town, folder, "former"), "former", list(rooms)[:REMOVALS])
    for topic_id in list(rooms)[:REMOVALS]:
        await ada.call("group.remove", topic_id=topic_id, endpoint_id=former)
    for name in FRIENDS:
        await _visit(ada, device(town, folder, name), name, [one for one in rooms if name in rooms[one]])

    phone, keeper = await device(town, folder, "phone").start(), device(town, folder, "keeper")
    await ada.call("account.create", name="laptop")
    await link(ada, phone)
    await shows(phone, **{f"group {number}": "in" for number in range(GROUPS)})
    lines = [(await ada.call("topic.invite", topic_id=one, role="keeper"))["invitation"] for one in rooms]
    await serve(keeper, *lines)

    async def kept() -> int:
        return sum([len((await phone.call("group.members", topic_id=one))["keepers"]) for one in rooms])

    await until(kept, GROUPS)
    await sleep(5)
    for one in ada, phone, keeper:
        await one.quit()
    (folder / "invitations").write_text("\n".join(lines))
    (folder / "rooms.json").write_text(json.dumps(rooms))


async def _visit(ada: Laptop, guest: Laptop, name: str, topic_ids: list[str]) -> str:
    await guest.start()
    for topic_id in topic_ids:
        await guest.call("topic.join", **await ada.invite(topic_id))
        await guest.call("group.wait", topic_id=topic_id)
        await _name(guest, topic_id, name)
    await sleep(2)
    endpoint_id = id_of(guest)
    await guest.quit()
    return endpoint_id


async def _name(laptop: Laptop, topic_id: str, name: str, key: str | None = None) -> None:
    key = key or f"~{(await laptop.call('group.members', topic_id=topic_id))['person']}/{NAME_KEY}"
    value = b64encode(json.dumps(name).encode()).decode()
    await laptop.call("state.set", topic_id=topic_id, key=key, value_b64=value)
