"""The users of ``keeper.py``: whole nodes without profiles, which share one process, and their groups."""

import inspect
import json
from base64 import b64encode
from random import Random
from types import SimpleNamespace

import anyio
from msgspec import Struct

from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.group_keys import NONCE_BYTES, GroupKeys
from kukuri_sidecar.wire.group_log import encode_record
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import LOOPBACK

GROUPS_PER_USER = 3
NO_SERVERS = LOOPBACK | {"enable_dht": False, "enable_pkarr": False, "enable_dns": False}
NO_SERVERS["net"] = LOOPBACK["net"] | {"port_mapping": False}


class Founded(Struct):
    """A group of a user, a friend and the keeper. The lists have the user first, and then the friend."""

    secret: bytes
    devices: list[bytes]
    persons: list[bytes]
    records: list[bytes]

    @property
    def topic_id(self):
        return self.secret[:32]


def seed_of(number):
    return Random(number).randbytes(32)


def found(user, friend, keeper, rng):
    """Write a group's log without a network, which is many times cheaper."""
    group, person = Group.create(SecretKey(user), rng, wall_ms), rng.randbytes(32)
    secret, expires_ms = group.keys.secret, wall_ms() + 60_000
    for role, device, its_person in (("member", SecretKey(friend), person), ("keeper", keeper, b"")):
        via, seed = group.invite(role, 1, expires_ms)
        nonce = rng.randbytes(NONCE_BYTES)
        keys = GroupKeys(secret, is_keeper=not its_person, ticket=seed, person=its_person, nonce=nonce)
        group.admit(group.log.grants[via], Group(keys, device, rng, wall_ms).requests()[-1])
    assert len(group.roster.active) == 3
    records = [encode_record(entry.record) for entry in group.log.entries]
    return Founded(secret, [user, friend], [group.keys.person, person], records)


class User:
    def __init__(self, program, seed):
        self._module, self.seed, self.topic_ids = program.module, seed, []
        self._module("net.network_watch").TICK_S = 3_600  # Nobody sleeps here.

    @property
    def stored(self):
        return sum(len(one.store) for one in self.node.history.open.values())

    async def start(self, tasks, **config):
        options = self._module("assembly.startup").NodeOptions(
            ephemeral=True, secret_key_seed=self.seed, config=NO_SERVERS | config
        )
        self.node = await self._module("assembly.node").Node.open(options, lambda event: None)
        await tasks.start(self.node.run)
        return self

    async def restore(self, group, *addresses):
        """Join as a device does whose profile has the group and these peers."""
        person = group.persons[group.devices.index(self.seed)]
        keys = self._module("wire.group_keys").GroupKeys(group.secret, is_keeper=False, person=person)
        hints = tuple(map(self._module("node.topics.invitation").parse_peer, addresses))
        self.node.groups.founded[keys.topic_id] = group.records
        request = self._module("node.topics.settings").JoinRequest
        await self.node.topics.join(request(keys.topic_id, "two", hints, None, None, keys=keys, presence=b""))
        if self.seed == group.devices[0]:
            self.topic_ids.append(keys.topic_id)

    async def call(self, method, **params):
        server = SimpleNamespace(node=self.node, has_node=True, configure=self.node.live_config.apply)
        server.emit = lambda event: None
        call = self._module("rpc.call").Call(server, 1)
        result = self._module("rpc.methods").contract()[method](call, params)
        result = await result if inspect.isawaitable(result) else result
        call.answered()
        return json.loads(bytes(result))

    async def write(self, topic_id):
        payload = b64encode(bytes(200)).decode()
        await self.call("topic.publish", topic_id=topic_id.hex(), payload_b64=payload, if_isolated="queue")

    async def create(self):
        """Make a group, and wait until the keeper serves it."""
        topic_id = bytes.fromhex((await self.call("group.create", name="new"))["topic_id"])
        with anyio.fail_after(60):
            while not self.node.topics.find(topic_id).join.neighbors:  # noqa: ASYNC110
                await anyio.sleep(0.02)

    async def go_online(self):
        await self.call("node.set_offline", offline=False)
