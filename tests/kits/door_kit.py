"""What admins and applicants do with an invitation that needs approval, on laptops of the town."""

from asyncio import sleep

from kits.account_kit import members, until
from kits.group_kit import NOW_MS
from kukuri_sidecar.proto.group.applications import applied
from kukuri_sidecar.proto.group.asking import ticket_at
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.keys import SecretKey
from sim.town.host import NO_SERVERS
from sim.town.keeper import serve
from sim.town.system import OURS

FIXED_PORT = {"net": {"bind_v4": "0.0.0.0:4433"}}


async def start(town, config=None, program=OURS):
    """Return a laptop that keeps its public address, and asks no server."""
    return await town.laptop(NO_SERVERS | FIXED_PORT | (config or {}), router="none", program=program).start()


async def door(admin, topic):
    return (await admin.call("topic.invite", topic_id=topic, approval=True))["invitation"]


async def add_keeper(town, admin, topic):
    line = (await admin.call("topic.invite", topic_id=topic, role="keeper"))["invitation"]
    served = await serve(town.laptop(NO_SERVERS | FIXED_PORT, router="none"), line)
    await until(lambda: members(admin, topic, "keepers"), [served.endpoint_id])
    await sleep(2)
    return served.laptop, line


async def apply(laptop, link, **params):
    return (await laptop.call("topic.join", invitation=link, **params))["topic_id"]


async def has(laptop, topic, field, wanted, patience_s=5):
    await until(lambda: members(laptop, topic, field), wanted, patience_s)


async def lists(admin, topic, greetings, patience_s=5):
    async def read():
        return {one["endpoint_id"]: one["greeting"] for one in await members(admin, topic, "join_requests")}

    await until(read, {laptop.id: text for laptop, text in greetings.items()}, patience_s)


async def decide(admin, method, topic, applicant):
    await admin.call(f"group.{method}", topic_id=topic, endpoint_id=applicant.id)


def connected(laptop):
    return {one.hex() for one in laptop.sidecar.node.peers.links.peers}


def applicant_at(admin: Group, greeting: str = "") -> Group:
    """Return the core of a new device that holds the admin's invitation."""
    rng, key = admin.rng, admin.open_door()
    nonce = rng.randbytes(8)
    keys = GroupKeys(
        admin.keys.secret,
        is_keeper=False,
        ticket=ticket_at(key, nonce),
        person=rng.randbytes(32),
        nonce=nonce,
        door=key,
        greeting=greeting,
        asked_ms=NOW_MS,
    )
    return Group(keys, SecretKey(rng.randbytes(32)), rng, admin.wall_ms)


def application_of(applicant: Group):
    return applied(applicant, applicant.own_application())
