"""Lets the current sources write the archive of a release. README.md says what it holds.

PYTHONPATH=sidecar:tests python -m compat.stored.write 0.11.0
"""

import json
import os
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, chdir
from functools import partial
from pathlib import Path
from typing import Any

import anyio

from compat.stored.archives import ALBUM, FOLDER, PASSWORD
from e2e import groups
from e2e.hosts import are_neighbors, meet, peer_info, until
from e2e.kept_files import add, kept, naming, share, share_private, trashes
from e2e.private_messages import has_private, person, whisper
from kits.folder_kit import write_folder
from kits.sealing_kit import KEY
from peers.launcher import from_source, with_wrong_clock
from peers.serve import serving
from peers.sidecar import LOOPBACK, ROOT, Json, Sidecar, node, sidecar

YEAR = {"hours": 8_760, "max_messages": 5_000}
SMALL_FOREVER = {"mode": "signed", "history": {"forever": True, "max_bytes": 131_072}}
SPAM = [b"spam %d" % number for number in range(700)]  # A comparison splits so many into large parts.
POST, NOTE = b'{"kind":"post","text":"a rose"}', b'{"kind":"note"}'
SEALED = {"storage_key_hex": KEY.hex()}
SAVED_S = 7  # Peers and bans reach the disk, and so a backup, within 5 s.
# What describes one run or one machine, and not the stored data.
PASSING = {
    *("path", "neighbors", "known_peers", "missing_bootstrap", "join_attempts"),
    *("next_attempt_at_ms", "last_received_ms", "messages_in", "messages_out", "invalid", "lagged"),
    *("last_error", "ticket", "before", "after", "cursor", "unlocked"),
}


class Answers(list[Json]):
    """The calls that read a node's data, each with the result that the writing release gave."""

    async def ask(self, host: Sidecar, method: str, *fields: str, **params: Any) -> Json:
        """Record these fields of the result, or all lasting ones."""
        result = await host.call(method, **params)
        noted = {name: result[name] for name in fields} or lasting(result)
        self.append({"method": method, "params": params, "result": noted})
        return result


def lasting(value: Any) -> Any:
    if isinstance(value, list):
        return [lasting(one) for one in value]
    if isinstance(value, dict):
        passing = PASSING | ({"state"} if "neighbors" in value else set())
        return {name: lasting(one) for name, one in value.items() if name not in passing}
    return value


class Life:
    """Ada fills her profile, with Ben as her friend. Each step adds the reads that show its data."""

    def __init__(self, ada: Sidecar, ben: Sidecar) -> None:
        self.ada, self.ben = ada, ben
        self.saved: Json = {}  # what a host has kept outside the profile
        self.reads: list[tuple[str, tuple[str, ...], Json]] = []
        self.peers = [ben.endpoint_id]

    def read(self, method: str, *fields: str, **params: Any) -> None:
        self.reads.append((method, fields, params))

    def read_file(self, topic: str, file: Json) -> None:
        self.read("blob.get", "data_b64", topic_id=topic, ticket=file["ticket"])

    async def answers(self) -> Answers:
        answers = Answers()
        await answers.ask(self.ada, "node.info", "endpoint_id")
        config = (await self.ada.call("config.get"))["config"]
        persisted = {"max_peers": config["max_peers"], "limits": {"topics": config["limits"]["topics"]}}
        answers.append({"method": "config.get", "params": {}, "result": {"config": persisted}})
        for peer in self.peers:
            row = await peer_info(self.ada, peer)
            fields = ["pinned", "weight", "refused", "favoured"]
            fields += ["state"] if row["state"] in ("blocked", "banned") else []
            result = {"peers": [{name: row[name] for name in fields}]}
            answers.append({"method": "peer.list", "params": {"endpoint_id": peer}, "result": result})
        topics = (await self.ada.call("topic.list"))["topics"]
        remembered = {"topics": lasting([one for one in topics if one["remember"]])}
        answers.append({"method": "topic.list", "params": {}, "result": remembered})
        for method, fields, params in self.reads:
            await answers.ask(self.ada, method, *fields, **params)
        return answers

    async def talk(self, topic: str, *texts: bytes) -> list[Json]:
        """Let Ada and Ben say these in turn."""
        sent = []
        for number, text in enumerate(texts):
            author, other = (self.ben, self.ada) if number % 2 else (self.ada, self.ben)
            sent.append(await groups.say(author, topic, text))
            await other.wait("topic.message", message_id=sent[-1]["message_id"])
        return sent

    async def settings(self) -> None:
        await self.ada.call("config.set", patch={"max_peers": 77, "limits": {"topics": 33}}, persist=True)
        await self.ada.call("peer.connect", peer=self.ben.address, persist=True)
        await self.ada.call("peer.set", endpoint_id=self.ben.endpoint_id, pinned=True, weight=40)
        async with node() as pest:
            await self.ada.call("peer.connect", peer=pest.address)
            await self.ada.call("peer.set", endpoint_id=pest.endpoint_id, blocked=True)
        self.peers.append(pest.endpoint_id)
        await self.ada.call(
            "topic.join", topic="lobby", mode="signed", max_message_bytes=8_192, remember=True
        )
        await self.ada.join("5a" * 32, mode="auto", remember=True, rendezvous={"secret_b64": "c2VjcmV0"})
        self.saved["ticket"] = (await self.ada.call("node.ticket"))["ticket"]

    async def history(self) -> None:
        await meet(topic := "5b" * 32, self.ada, self.ben, mode="signed", history=YEAR, remember=True)
        await self.talk(topic, b"first", b"second", b"third")
        self.saved["public"] = topic
        self.read("topic.history", topic_id=topic)

    async def private_topics(self) -> None:
        options = {"history": YEAR, "remember": True, "presence": {"state": {"name": "Ada"}}}
        staff = (
            await self.ada.call("topic.join", topic="staff", password=PASSWORD, check_secret=False, **options)
        )["topic_id"]
        self.saved |= {"staff": staff, "staff invitation": await groups.invite(self.ada, staff)}
        await self.ben.call("topic.join", invitation=self.saved["staff invitation"], history=YEAR)
        await are_neighbors(staff, self.ada, self.ben)
        await self.talk(staff, b"for the staff", b"agreed")
        self.read("topic.history", topic_id=staff)
        self.saved["staff file"] = await add(self.ada, staff, b"a file for the staff alone")
        self.read_file(staff, self.saved["staff file"])
        self.read_file(self.saved["public"], await add(self.ada, self.saved["public"], b"for all" * 5_000))
        vault = (await self.ben.call("topic.join", key_hex="5c" * 32, check_secret=False, history=YEAR))[
            "topic_id"
        ]
        line = await groups.invite(self.ben, vault, role="keeper")
        await self.ada.call("topic.join", invitation=line, history=YEAR, remember=True)
        await are_neighbors(vault, self.ada, self.ben)
        await groups.say(self.ben, vault, b"kept unread")
        self.read("blob.list")

    async def group(self) -> None:
        ada, topic = self.ada, await groups.create(self.ada)
        await groups.bring(ada, topic, self.ben)
        async with node() as eve:
            await groups.bring(ada, topic, eve)
            await ada.wait("topic.message", message_id=(await groups.say(eve, topic, b"Eve"))["message_id"])
            await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=self.ben.endpoint_id, role="admin")
        await groups.lists(self.ben, topic, {ada: "owner", self.ben: "admin"})
        post, _, mistake = await self.talk(topic, POST, NOTE, b"a mistake")
        await ada.call("topic.retract", topic_id=topic, message_id=mistake["message_id"])
        await groups.put(self.ben, topic, rose=b"red", weed=b"green")
        await groups.shows(ada, topic, rose=b"red", weed=b"green")
        await groups.put(ada, topic, weed=None, tulip=b"white")
        await ada.join(self.saved["public"], state={})
        await groups.put(ada, self.saved["public"], open=b"9 to 5")
        self.read_file(topic, await share(ada, topic, b"a photo"))
        write_folder(Path("scratch/album"), ALBUM)
        album = await ada.call("blob.add", topic_id=topic, path=here("scratch/album"), copy=True)
        await ada.call("events.subscribe", types=["topic.entry"])
        cursor = (await ada.call("topic.follow", topic_id=topic, past=True))["cursor"]
        position = (await ada.wait("topic.entry", message_id=post["message_id"]))["position"]
        await ada.call("topic.unfollow", cursor=cursor)
        self.saved |= {"group": topic, "post": post["message_id"], "album": album["ticket"]}
        self.saved |= {"position": position, "group invitation": await groups.invite(ada, topic)}
        self.saved["recovery of the group"] = (await ada.call("group.export", topic_id=topic))["recovery"]
        for method in ("topic.history", "state.list", "group.members", "group.invitations"):
            self.read(method, topic_id=topic)
        self.read("state.list", topic_id=self.saved["public"])

    async def private_messages_index_and_trash(self) -> None:
        ada, ben, topic = self.ada, self.ben, self.saved["group"]
        await ada.join(topic, index=["kind"], free_files=True)
        await whisper(ada, topic, await person(ben, topic), b"to Ben")
        await whisper(ben, topic, await person(ada, topic), b"from Ben")
        await has_private(ada, topic, b"to Ben", b"from Ben")
        self.saved["trashed"] = await add(ada, topic, b"regretted")
        _, quote = await self.talk(topic, b"look", naming(self.saved["trashed"]))
        await ben.call("topic.retract", topic_id=topic, message_id=quote["message_id"])
        await trashes(ada, len(b"regretted"))
        for query in ({"with_person": True}, {"where": {"kind": "note"}}, {"search": "rose"}):
            self.read("topic.history", topic_id=topic, **query)
        self.read("blob.usage")

    async def timeline(self) -> None:
        ada, topic = self.ada, self.saved["group"]
        post = {"topic_id": topic, "message_id": self.saved["post"]}
        await ada.call("topic.edit", fields={"text": "a red rose"}, **post)
        await self.ben.call("topic.react", emoji="+", **post)
        await self.talk(topic, b"read", b"read too")
        await ada.call("topic.mark_read", topic_id=topic)
        await self.talk(topic, b"mine", b"unread")
        self.read_file(topic, await share_private(ada, topic, await person(self.ben, topic), b"for Ben"))
        for query in ({"folded": True}, {"unread": True}):
            self.read("topic.history", topic_id=topic, **query)

    async def account(self) -> None:
        self.saved["recovery"] = (await self.ada.call("account.create"))["recovery"]
        store = (await self.ada.call("account.get"))["store"]
        await groups.put(self.ada, store, theme=b"dark")
        self.read("account.get")
        self.read("state.list", topic_id=store)

    async def forgotten_group(self) -> None:
        async def status() -> str | None:
            rooms = (await self.ada.call("account.get"))["rooms"]
            return {one["topic_id"]: one["status"] for one in rooms}.get(topic)

        async def is_so(wanted: str | None) -> bool:
            return await status() == wanted

        topic = await groups.create(self.ada, "past")
        await until(partial(is_so, "in"), "group in the account")
        await self.ada.call("topic.leave", topic_id=topic, discard=True)
        await until(partial(is_so, "offered"), "offer")
        await self.ada.call("account.forget", topic_id=topic)
        await until(partial(is_so, None), "forgotten group")

    async def moderation(self) -> None:
        ada, topic = self.ada, await groups.create(self.ada, "club")
        await groups.say(ada, topic, b"welcome")
        await groups.bring(ada, topic, self.ben)
        async with node() as sam:
            await groups.bring(ada, topic, sam)
            await groups.say(sam, topic, b"spam")
            await groups.reads(ada, topic, b"welcome", b"spam")
        await ada.call(
            "group.set_read_only", topic_id=topic, endpoint_id=self.ben.endpoint_id, read_only=True
        )
        await ada.call("group.remove", topic_id=topic, endpoint_id=sam.endpoint_id, hide_messages=True)
        await ada.call("group.set_admins_only", topic_id=topic, admins_only=True)
        link = await groups.invite(ada, topic, approval=True)
        for name in ("waiting", "declined"):
            async with node(data_dir=here(name)) as applicant:
                await applicant.call("topic.join", invitation=link, greeting=f"I am {name}")
                await until(partial(is_held, applicant, topic), "held request")
        await ada.call("group.decline", topic_id=topic, endpoint_id=applicant.endpoint_id)
        self.saved |= {"club": topic, "hidden": sam.endpoint_id}
        for method in ("topic.history", "group.members", "group.invitations"):
            self.read(method, topic_id=topic)
        self.read("topic.history", topic_id=topic, with_hidden=True)

    async def strangers(self) -> None:
        """Ada favours Ben, refuses a troll whose posts Ben keeps, and gets a post from a fast clock."""
        ada, topic = self.ada, "5e" * 32
        await meet(topic, ada, self.ben, remember=True, **SMALL_FOREVER)
        await ada.call("peer.set", endpoint_id=self.ben.endpoint_id, favoured=True)
        async with node() as troll, sidecar(line=with_wrong_clock(3_600)) as hasty:
            await hasty.initialize()
            for host, posts in ((troll, SPAM), (hasty, [b"early"])):
                await host.join(topic, ada.address, self.ben.address, **SMALL_FOREVER)
                await are_neighbors(topic, host, ada)
                for post in posts:
                    sent = await groups.say(host, topic, post)
                for reader in (ada, self.ben):
                    await reader.wait("topic.message", message_id=sent["message_id"])
        await ada.call("peer.set", endpoint_id=troll.endpoint_id, refused=True)
        await self.talk(topic, b"later", b"latest")
        # At their next meeting, Ada notes the parts of Ben's history in which she wants nothing.
        await self.ben.call("topic.leave", topic_id=topic, forget=False)
        await ada.wait("topic.neighbor_down", topic_id=topic, endpoint_id=self.ben.endpoint_id)
        await self.ben.join(topic, ada.address)
        await are_neighbors(topic, ada, self.ben)
        await groups.synced(ada, topic)
        self.peers.append(troll.endpoint_id)
        self.saved |= {"square": topic, "troll": troll.endpoint_id}
        self.read("topic.history", topic_id=topic)
        self.read("topic.history", topic_id=topic, until_ms=round(time.time() * 1_000) + 60_000)

    async def named_limits_and_a_trace(self) -> None:
        private = {"password": PASSWORD, "check_secret": False}
        brief = await self.ada.call(
            "topic.join", topic="brief", history={"hours": 24}, remember=True, **private
        )
        attic = await self.ada.call("topic.join", topic="attic", history=YEAR, **private)
        await groups.say(self.ada, attic["topic_id"], b"in the attic")
        await self.ada.call("topic.leave", topic_id=attic["topic_id"], forget=False)
        self.saved |= {"brief": brief["topic_id"], "attic": attic["topic_id"]}

    async def ban(self) -> None:
        await self.ada.call("config.set", patch={"limits": {"messages_per_s_per_peer": 1}})
        async with node() as flooder:
            await meet(topic := "5d" * 32, flooder, self.ada)

            async def flood() -> bool:
                await flooder.publish_batch(topic, [os.urandom(8) for _ in range(5)], if_isolated="queue")
                return bool((await peer_info(self.ada, flooder.endpoint_id))["banned_until_ms"])

            await until(flood, "ban", 60)
        await self.ada.call("topic.leave", topic_id=topic)
        self.peers.append(flooder.endpoint_id)

    STEPS = (
        *(settings, history, private_topics, group, private_messages_index_and_trash),
        *(timeline, account, forgotten_group, moderation, strangers, named_limits_and_a_trace, ban),
    )


def here(name: str) -> str:
    return os.path.abspath(name)


async def is_held(applicant: Sidecar, topic: str) -> bool:
    return (await applicant.call("group.members", topic_id=topic))["request"] == "held"


async def write_profile(expected: Json) -> None:
    async with node(data_dir=here("profile")) as ada, node() as ben:
        life = Life(ada, ben)
        for step in Life.STEPS:
            await step(life)
        await anyio.sleep(SAVED_S)
        await ada.call("profile.backup", path=here("backup"), files=True, unencrypted=True)
        expected |= {"answers": await life.answers(), "saved": life.saved, "written_s": time.time()}


async def write_sealed_profile(expected: Json) -> None:
    async with node(data_dir=shutil.copytree("profile", here("sealed")), **SEALED):
        pass


async def write_backup_with_password(expected: Json) -> None:
    """Its profile is small, as encrypted bytes do not compress."""
    async with node(data_dir=here("scratch/small"), **SEALED) as ada, node() as ben:
        await (life := Life(ada, ben)).settings()
        await anyio.sleep(SAVED_S)
        await ada.call("profile.backup", path=here("backup-with-password"), password=PASSWORD)
        expected["answers with password"] = await life.answers()


@asynccontextmanager
async def keeper(*options: str) -> AsyncIterator[Json]:
    await anyio.Path("scratch/config.json").write_text(json.dumps(LOOPBACK))
    files = ("--data-dir", "keeper", "--config", "scratch/config.json", "--invitations", "invitations")
    async with serving("keeper", *files, *options) as served:
        yield served.line


async def leave_news(ada: Sidecar, topic: str, served: Json, answers: Answers) -> None:
    await ada.wait("topic.neighbor_up", topic_id=topic, endpoint_id=served["endpoint_id"])
    await groups.say(ada, topic, b"news")
    await groups.put(ada, topic, rose=b"red")
    photo = await share(ada, topic, b"a photo of " + topic.encode())
    assert await kept(ada, topic, photo) == "kept"
    await groups.synced(ada, topic)
    await answers.ask(ada, "topic.history", topic_id=topic)
    await answers.ask(ada, "state.list", "entries", topic_id=topic)
    await answers.ask(ada, "blob.get", "data_b64", topic_id=topic, ticket=photo["ticket"])


async def write_keeper(expected: Json) -> None:
    """Ben is away while Ada writes, so afterwards only the keeper has her news."""
    answers, member = Answers(), {"data_dir": here("member")}
    async with node() as ada:
        invited = await groups.create(ada, "invited")
        async with node(**member) as ben:
            await groups.bring(ada, invited, ben)
        await anyio.Path("invitations").write_text(await groups.invite(ada, invited, role="keeper"))
        async with keeper("--enrol", "--quota", "2G", "--files", "5G", "--expire", "365") as served:
            await leave_news(ada, invited, served, answers)
            expected["keeper"] = {"endpoint_id": served["endpoint_id"], "answers": answers}
            await write_enrolled(served, member, expected["keeper"])
    expected["keeper"]["written_s"] = time.time()


async def write_enrolled(served: Json, member: Json, expected: Json) -> None:
    async with node(config={"keepers": [served["ticket"]]}) as ada:
        expected["recovery"] = (await ada.call("account.create"))["recovery"]
        expected["enrolled"] = topic = await groups.create(ada, "enrolled")
        async with node(**member) as ben:
            await groups.bring(ada, topic, ben)
        await leave_news(ada, topic, served, expected["answers"])
        await anyio.sleep(12)  # The account's home enrols too, and gets the list of groups.


async def write_backup_of_the_keeper(expected: Json) -> None:
    line = [*from_source(), "backup", "--data-dir", "keeper", "--unencrypted", "keeper-backup"]
    await anyio.run_process(line, env=os.environ | {"PYTHONPATH": str(ROOT / "sidecar")})


async def write_handover(expected: Json) -> None:
    """The holder has a spare copy of one file and another in its trash. It has missed a third."""

    async def is_sent() -> bool:
        return not (await ada.call("topic.sync", topic_id=topic, sent=True))["unsent"]

    answers = Answers()
    async with node(data_dir=here("author")) as ada:
        topic = await groups.create(ada)
        async with node(data_dir=here("holder")) as ben:
            await groups.bring(ada, topic, ben)
            held, replaced = await share(ada, topic, b"held"), await add(ada, topic, b"replaced")
            await groups.put(ada, topic, cover=naming(replaced))
            await until(is_sent, "receipts")
            await groups.put(ada, topic, cover=b"none")
            await trashes(ben, len(b"replaced"))
            await until(is_sent, "sent state")
            for method in ("blob.usage", "blob.list"):
                await answers.ask(ben, method)
        unsent = await share(ada, topic, b"unsent")
        await ada.call("group.export", topic_id=topic)
        invitation = await groups.invite(ada, topic)
    async with node(data_dir=here("newcomer")) as cy:
        await cy.call("topic.join", invitation=invitation)
    files = {"held": held, "replaced": replaced, "unsent": unsent}
    expected["handover"] = {"topic": topic, "answers": answers, **files}


async def write_restored_device(expected: Json) -> None:
    """It has left a group from which its key was removed, so only the file `restored` tells of that."""

    async def is_removed() -> bool:
        return (await ben.call("group.members", topic_id=topic))["standing"] == "removed"

    async with node() as ada:
        topic = await groups.create(ada)
        async with node(data_dir=here("scratch/stolen")) as laptop:
            await groups.bring(ada, topic, laptop)
            await laptop.call("profile.backup", path=here("scratch/backup"), unencrypted=True)
            await laptop.call("profile.restore", path=here("scratch/backup"), data_dir=here("restored"))
        await ada.call("group.remove", topic_id=topic, endpoint_id=laptop.endpoint_id)
        async with node(data_dir=here("restored")) as ben:
            await ben.join(topic, ada.address)
            await until(is_removed, "removal")
            await ben.call("topic.leave", topic_id=topic, discard=True)
        expected["invitation for the restored"] = await groups.invite(ada, topic)


PARTS = (
    *(write_keeper, write_backup_of_the_keeper, write_backup_with_password),
    *(write_handover, write_restored_device, write_profile, write_sealed_profile),
)


def pack(name: str, expected: Json) -> None:
    """Pack the working folder."""

    def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return member

    Path("expected.json").write_text(json.dumps({"written_s": time.time()} | expected, indent=1))
    with tarfile.open(FOLDER / f"{name}.tar.xz", "w:xz") as archive:
        for one in sorted(set(os.listdir()) - {"scratch"}):
            archive.add(one, filter=anonymous)


async def write(version: str) -> None:
    expected: Json = {}
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        os.mkdir("scratch")
        for part in PARTS:
            await part(expected)
        pack(version, expected)


if __name__ == "__main__":
    anyio.run(write, sys.argv[1])
