"""A peer in the town that asks by each protocol of a room, whether or not it is entitled to."""

from asyncio import sleep
from base64 import b64encode
from collections import defaultdict
from contextlib import closing

from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.proto.presence.records import LASTING_S, Signer
from kukuri_sidecar.rooms.blobs.constants import ALPN as BLOBS_ALPN
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.rooms.room_files.constants import ALPN as FILES_ALPN
from kukuri_sidecar.rooms.room_files.constants import FILES_STREAM
from kukuri_sidecar.wire import gossip_messages, group_log, room_files, signals, streams
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.blob_request import Get, encode_get
from kukuri_sidecar.wire.delivery import Present, encode_delivery
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.private_topic import KEY_BYTES, TopicKeys
from kukuri_sidecar.wire.requests import MemberNote, NoteKind, encode_note, member_tag
from sim.family import start
from sim.timeline import Device

NOT_HELD = room_files.ANSWER.pack(room_files.Status.UNKNOWN, 0)


async def add(device, data):
    return await device.call("blob.add", data_b64=b64encode(data).decode())


async def private_room(town, laptop, **options):
    device = Device(laptop)
    device.topic_id = await laptop.join(**town.new_room(), history={"hours": 24}, **options)
    return device


async def outsider(town, secret):
    return Caller((await start(town)).laptop, secret)


def topic_of(device):
    return device.laptop.sidecar.node.topics.find(TopicId.from_hex(device.topic_id))


def sealed_name(device, file, *, is_collection=False):
    name = room_files.name_of(bytes.fromhex(file["hash"]), is_collection=is_collection)
    return room_files.Sealing(topic_of(device).access).seal_name(name)


class Caller(StreamHandler):
    """Has a laptop's identity and connections, and none of its rooms. Refusals come back as their codes."""

    @classmethod
    async def on(cls, laptop, secret):
        if laptop.sidecar:
            await laptop.quit()
        laptop.wipe()
        return cls(await laptop.start(), secret)

    def __init__(self, laptop, secret):
        self.laptop, self.id = laptop, EndpointId.from_hex(laptop.id)
        self.heard = defaultdict(list)  # The frames of the called device, by their stream's header.
        self._peers = laptop.sidecar.node.peers
        self._peers.serve_notes(signals.MAGIC, lambda _, data: self.heard[signals.STREAM].append(data))
        self.access = None  # That of a group, if it has been a member.
        self.use(secret)

    def use(self, secret):
        self.keys = TopicKeys(secret)
        self.keys.is_keeper = False  # It tries a member's proofs with whatever it has.

    async def turn_to(self, device):
        self._other, self._topic = EndpointId.from_hex(device.laptop.id), topic_of(device)
        for header in (self._topic.topic_id, FILES_STREAM, signals.STREAM):
            self._peers.links.serve(header, self)
        await self.laptop.call("peer.connect", peer=device.laptop.sidecar.node.own_ticket())

    def max_frame_bytes(self, header):
        return 1 << 16

    def frames(self, link, header, bodies):
        self.heard[header] += bodies if link.peer == self._other else []

    async def write(self, header, *bodies):
        with self.laptop._running():
            for body in bodies:
                self._peers.links.get(self._other).write(header, body)
        await sleep(0.5)

    async def exchange(self, alpn, request_for):
        """Send what ``request_for`` makes of the connection's binding, and return the whole answer."""
        with self.laptop._running():
            connection = await self._peers.open(self._other, alpn, Channel)
            with closing(connection.user.request(request_for(connection.binding))) as stream:
                try:
                    return await stream.receive_all(1 << 24)
                except StreamBroken as broken:
                    return broken.code

    async def join(self):
        header, binding = self._topic.topic_id, self._peers.connection(self._other).binding
        bodies = [self.keys.proof(binding, self.id, is_answer=False)]
        if self._topic.keys.is_group:
            bodies += map(
                group_log.encode_frame, (group_log.Hello(True, (), (), ()), group_log.Records((), True))
            )
        else:
            bodies.append(TopicKeys(self.keys.secret).role(self.id))
        with self.laptop._running():
            join = gossip_messages.Join(self.laptop.sidecar.node.local.peer_data())
        await self.write(header, *bodies, gossip_messages.encode(join))

    async def listen(self):
        """Ask for signals, in a record that is signed with whatever it has."""
        context = self.laptop.sidecar.node.context
        keys = TopicKeys(self.keys.secret[-KEY_BYTES:])  # A keeper has only its access key to try.
        access = self.access or SharedKeyAccess(keys)
        access.topic_id = self._topic.topic_id
        signer = Signer(access, context.secret, context.rng, context.wall_ms)
        signer.listens = True
        with self.laptop._running():
            record = Present(((LASTING_S, signer.sign(b"{}", LASTING_S, 0).content),))
        await self.write(self._topic.topic_id, *encode_delivery(record, 4_096))

    async def signal(self, encoded):
        """Send an encoded value behind its tag, as a datagram and on the stream."""
        tag = member_tag(self._topic.topic_id, self.keys, self.id, self._other)[: signals.TAG_BYTES]
        with self.laptop._running():
            self._peers.connection(self._other).send_note(signals.MAGIC + tag + encoded)
        await self.write(signals.STREAM, signals.encode_repeat(0, signals.MAGIC + tag + encoded))

    async def references(self, after=0):
        self.heard.pop(FILES_STREAM, None)
        await self.write(FILES_STREAM, room_files.encode_frame(room_files.Ask(self._topic.topic_id, after)))
        return b"".join(self.heard[FILES_STREAM])

    async def blob(self, file, children=()):
        name = bytes.fromhex(file["hash"])
        return await self.exchange(
            BLOBS_ALPN,
            lambda binding: encode_get(
                Get(name, (0,), self.keys.blob_proof(name, binding, self.id), children)
            ),
        )

    async def sealed(self, name, *, wants_data=True, hint=None, resume=None):
        """Name the room rightly even without its keys, so that the proof decides."""
        topic = self._topic
        hint = hint or room_files.topic_hint(topic.topic_id, topic.keys)

        def question(binding):
            proof = room_files.topic_proof(topic.topic_id, self.keys, binding, self.id)
            return room_files.encode_question(room_files.Question(wants_data, hint, proof, name, resume))

        return await self.exchange(FILES_ALPN, question)

    async def stream(self, name):
        return await self.exchange(
            streams.ROOM_ALPN, lambda _: streams.head(self.keys, self.id, self._other, name)
        )

    async def request(self, name):
        """Return why the request was not taken, if it was not."""
        tag = member_tag(self._topic.topic_id, self.keys, self.id, self._other)
        note = MemberNote(NoteKind.REQUEST, tag, self.laptop.town.rng.randbytes(16), 4_096, 1_000, name)
        with self.laptop._running():
            sent = self.laptop.sidecar.node.requests.messenger.send(self._other, encode_note(note), 5)
            await sent.done.wait()
        return sent.error and sent.error.details["reason"]
