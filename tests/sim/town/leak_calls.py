"""What an outsider of ``leak_lives`` has seen, and how he calls each method of the schema with it."""

import json
import re
from asyncio import gather, sleep, wait_for
from base64 import b64decode, b64encode
from collections import defaultdict
from contextlib import suppress
from itertools import product
from pathlib import Path

import msgspec

from kukuri_sidecar.errors import SidecarError

SCHEMA = json.loads((Path(__file__).parents[3] / "rpc-schema/openrpc.json").read_text("utf-8"))
METHODS = {one["name"]: one for one in SCHEMA["methods"]}
PATIENCE_S = 4.0  # He then cancels the call. A member answers within a fraction of that.
ALPN, REQUEST, PORT = "notes", "ask", 80  # What the members' app serves.
HELLO = b64encode(b'{"text": "hello"}').decode()


class Seen(tuple):
    """In place of a param's value: each thing of these kinds that the outsider has seen."""

    __slots__ = ()


class AllSeen(Seen):
    """In place of a list: all of them at once."""

    __slots__ = ()


ROOM, DEVICE, PERSON, HASH, MESSAGE = (Seen([one]) for one in ("room", "device", "person", "hash", "message"))
PEER, PEERS = Seen(["device", "address"]), AllSeen(["device", "address"])
IN_ROOM, OF_DEVICE = {"topic_id": ROOM}, {"topic_id": ROOM, "endpoint_id": DEVICE}
OF_MESSAGE = {"topic_id": ROOM, "message_id": MESSAGE}
LISTENING = {"presence": {}, "history": {}, "state": {}, "mirror": {}}

# The params of each method that can reach a peer. A write counts, as the node passes it on.
WAYS = {
    "config.set": [{"patch": {"bootstrap_peers": PEERS}}, {"patch": {"keepers": AllSeen(["device"])}}],
    "node.set_offline": [{"offline": True}, {"offline": False}],
    "discovery.resolve": [{"endpoint_id": DEVICE}],
    "discovery.publish": [{}],
    "provider.register": [{"name": "notebook", "kinds": ["resolve", "rendezvous"]}],
    "provider.respond": [{"request_id": Seen(["provider.request"]), "items": PEERS}],
    "peer.connect": [{"peer": PEER, "persist": True}],
    "peer.disconnect": [{"endpoint_id": DEVICE}],
    "peer.set": [{"endpoint_id": DEVICE, "pinned": True}],
    "peer.send": [{"endpoint_id": PEER, "payload_b64": HELLO}],
    "topic.join": [
        {"topic_id": ROOM, "bootstrap": PEERS, **LISTENING},
        {"invitation": Seen(["invitation"]), "bootstrap": PEERS, "same_device": True, "ask_anyway": True},
    ],
    "topic.leave": [IN_ROOM | {"discard": True}],
    "topic.publish": [IN_ROOM | {"payload_b64": HELLO, "if_isolated": "queue"}],
    "topic.sync": [IN_ROOM],
    "topic.diagnose": [IN_ROOM],
    "topic.retract": [OF_MESSAGE],
    "topic.edit": [OF_MESSAGE | {"fields": {"text": "edited"}}],
    "topic.react": [OF_MESSAGE | {"emoji": "👀"}],
    "topic.mark_read": [IN_ROOM],
    "topic.invite": [IN_ROOM | {"role": one} for one in ("member", "device", "keeper")],
    "topic.handle": [IN_ROOM | {"names": [REQUEST], "messages": True, "signals": True}],
    "topic.request": [OF_DEVICE | {"name": REQUEST, "payload_b64": HELLO}],
    "topic.send": [OF_DEVICE | {"payload_b64": HELLO}],
    "topic.signal": [IN_ROOM | {"payload_b64": HELLO, "key": "cursor"}],
    "topic.respond": [{"request_id": Seen(["topic.request"]), "payload_b64": HELLO}],
    "topic.cancel": [IN_ROOM | {"label": "any"}],
    "group.create": [{"name": "his own"}],
    "group.wait": [IN_ROOM],
    "group.remove": [OF_DEVICE | {"discard": True}],
    "group.confirm": [OF_DEVICE],
    "group.enrol": [IN_ROOM],
    "group.set_role": [OF_DEVICE | {"role": "admin"}],
    "group.withdraw": [IN_ROOM | {"invitation_id": Seen(["invitation_id"])}],
    "group.set_read_only": [OF_DEVICE | {"read_only": True}],
    "group.set_expiry": [IN_ROOM | {"hours": 24, "discard": True}],
    "group.set_admins_only": [IN_ROOM | {"admins_only": True}],
    "group.unhide": [OF_DEVICE],
    "group.approve": [OF_DEVICE],
    "group.decline": [OF_DEVICE],
    "group.send_private": [IN_ROOM | {"person": PERSON, "payload_b64": HELLO}],
    "group.revert": [OF_DEVICE],
    "account.create": [{}],
    "account.join": [{"secret": Seen(["secret"]), "bootstrap": PEERS, "same_device": True}],
    "account.unlock": [{"recovery": Seen(["secret"])}],
    "account.lock": [{}],
    "account.link": [{}, {"role": "keeper"}],
    "account.fetch": [{"endpoint_id": DEVICE}],
    "account.remove": [{"endpoint_id": DEVICE}],
    "account.add": [IN_ROOM | {"same_device": True}, {"endpoint_id": DEVICE}],
    "account.forget": [IN_ROOM],
    "account.finish_move": [{"endpoint_id": DEVICE}],
    "account.leave": [{"discard": True}],
    "state.set": [IN_ROOM | {"key": "his", "value_b64": HELLO}],
    "state.delete": [IN_ROOM | {"key": "his"}],
    "stream.listen": [{"alpn": ALPN, "port": PORT, "public": True}, IN_ROOM | {"alpn": ALPN, "port": PORT}],
    "stream.forward": [{"alpn": ALPN, "peer": DEVICE}, IN_ROOM | {"alpn": ALPN, "peer": DEVICE}],
    "stream.close": [{"stream": Seen(["stream"])}],
    "blob.add": [IN_ROOM | {"data_b64": HELLO}],
    "blob.get": [
        {"hash": HASH, "peers": PEERS},
        {"ticket": Seen(["ticket"])},
        IN_ROOM | {"hash": HASH, "peers": PEERS},
        IN_ROOM | {"ticket": Seen(["ticket"])},
    ],
    "blob.kept": [IN_ROOM | {"ticket": Seen(["ticket"])}],
    "blob.remove": [{"hash": HASH}],
    "blob.clear": [IN_ROOM],
    "diagnostics.run": [{}],
}
# These would spoil or multiply his other calls, so they come last.
ENDINGS = (
    *("group.remove", "account.finish_move", "account.leave", "topic.leave"),
    *("group.create", "account.create"),
)

# These reach no peer, and he learns from them what his node knows.
READS = {
    "node.info": [{}],
    "node.ticket": [{}],
    "privacy.describe": [{}],
    "health.get": [{}],
    "peer.list": [{}],
    "topic.list": [{}],
    "account.get": [{}],
    "blob.list": [{}],
    "stream.list": [{}],
    "topic.members": [IN_ROOM],
    "topic.history": [IN_ROOM | {"with_hidden": True}, IN_ROOM | {"with_person": True}],
    "state.list": [IN_ROOM | {"partial": True}],
    "group.members": [IN_ROOM],
    "group.invitations": [IN_ROOM],
    "group.replaced": [IN_ROOM],
    "group.export": [IN_ROOM],
}
NO_PEER = {
    *READS,
    # They take no peer but by the configuration. The lives restart him, and give him a new key and a backup.
    *("initialize", "shutdown", "identity.rotate", "profile.backup", "profile.restore"),
    *("ping", "rpc.discover", "events.subscribe", "events.grant", "events.unsubscribe"),
    *("config.get", "metrics.get", "log.get", "provider.unregister"),
    *("topic.count", "topic.follow", "topic.unfollow", "state.get"),
    *("blob.usage", "blob.begin", "blob.write", "blob.discard", "blob.read"),
}

_KIND_OF_FIELD = {
    **dict.fromkeys(("topic_id", "store"), "room"),
    **dict.fromkeys(("endpoint_id", "devices", "keepers", "neighbors"), "device"),
    **{one: one for one in ("person", "hash", "invitation_id", "stream")},
    "message_id": "message",
}
_KIND_OF_TEXT = {
    "ticket": re.compile(r"(?:private\.[0-9a-f]{128}\.)?blob[a-z2-7]{50,}"),
    "address": re.compile(r"endpoint[a-z2-7]{50,}"),
    "invitation": re.compile(r"kukuritopic\w{50,}"),
    "secret": re.compile(r"kukuriaccount\w{50,}|KUKURI-SECRET[\w-]+"),
}


class Notebook:
    """All ids, hashes and tickets that he has ever seen, whatever becomes of his profile."""

    def __init__(self, on_text):
        self.seen = defaultdict(dict)  # By kind, as ordered sets.
        self._on_text = on_text

    def note(self, value, field=None):
        if isinstance(value, dict):
            if value.get("type") in ("provider.request", "topic.request"):
                self.seen[value["type"]][value["request_id"]] = None
            if value.get("type") == "peer.message":  # Its id names no stored message.
                value = value | {"message_id": None}
            for name, inner in value.items():
                self.note(inner, name)
        elif isinstance(value, list | tuple):
            for inner in value:
                self.note(inner, field)
        elif isinstance(value, str):
            text = b64decode(value).decode("latin-1") if field and field.endswith("_b64") else value
            self._on_text(text.encode("utf-8"))
            for kind, pattern in _KIND_OF_TEXT.items():
                self.seen[kind] |= dict.fromkeys(pattern.findall(text))
        if field in _KIND_OF_FIELD and type(value) is (int if field == "stream" else str):
            self.seen[_KIND_OF_FIELD[field]][value] = None

    def fill(self, params):
        """Return the params with each combination of what he has seen."""
        if isinstance(params, dict):
            return [dict(zip(params, one, strict=True)) for one in product(*map(self.fill, params.values()))]
        if isinstance(params, Seen):
            values = [one for kind in params for one in self.seen[kind]]
            return [values] if isinstance(params, AllSeen) else values
        return [params]


class Outsider:
    """The host of an ordinary node. ``counts`` has the methods that he has called with well-formed params."""

    def __init__(self, laptop, notebook, counts):
        self.laptop, self.notebook, self._counts = laptop, notebook, counts
        self.streams = []  # His ends of them.
        laptop.on_event = lambda event: notebook.note(msgspec.to_builtins(event))

    async def read(self):
        for method in READS:
            await self.tries(method)
        for stream in self.streams:
            self.notebook.note(stream.got.decode("latin-1"))

    async def tries(self, method):
        self.laptop.sidecar.ports[PORT] = self.streams.append
        for params in (WAYS | READS)[method]:
            await gather(*(self._call(method, one) for one in self.notebook.fill(params)))

    async def _call(self, method, params):
        try:
            result = await wait_for(self.laptop.call(method, **params), PATIENCE_S)
        except TimeoutError:
            result = {}
        except SidecarError as error:
            self.notebook.note([str(error), error.details])
            if error.kind == "invalid_params":
                return
            result = {}
        if method in WAYS:
            self._counts[method] += 1
        if method in ("topic.publish", "topic.edit", "topic.react", "group.send_private", "peer.send"):
            result.pop("message_id", None)  # Or he would react to his reactions without end.
        self.notebook.note(result)
        if method == "stream.forward" and result:
            with suppress(KeyError):
                self.streams.append(self.laptop.sidecar.ports[result["port"]]())
            await sleep(1)
