"""Two members in the town, whose questions about files a test can watch, answer and ask."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import TransferStalled
from kukuri_sidecar.rooms.room_files.holders import Holders
from kukuri_sidecar.wire.room_files import Hold, Sealing
from sim.family import founder, start
from sim.safe_files import member


async def pair(town):
    ada = await founder(town)
    return ada, await member(town, ada)


async def room_of_two(town, **options):
    """Return two members of a topic that is no group."""
    ada, ben = await start(town), await start(town)
    options = {"topic": "square", "history": {"forever": True}} | options
    ada.topic_id = await ada.laptop.join(**options)
    ben.topic_id = await ben.laptop.join(**await ada.laptop.invite(ada.topic_id))
    await sleep(5)
    return ada, ben


def node_of(device):
    return device.laptop.sidecar.node


def topic_of(device):
    return node_of(device).topics.require(bytes.fromhex(device.topic_id))


def handover_of(device):
    return node_of(device).room_files.rooms.handovers.rooms[topic_of(device).topic_id].handover


async def inside(device, call):
    """Await a call as the device's own process."""
    with device.laptop._running():
        return await call


async def hold(holder, asker, file, *, fetch=False, is_leaving=False, kind=b"\0"):
    """Return the name of the holder's answer."""
    topic, name = topic_of(holder), bytes.fromhex(file["hash"]) + kind
    name = Sealing(topic.access).seal_name(name) if topic.keys else name
    wish = Hold(file["size"] if fetch else None, is_leaving)
    call = node_of(holder).room_files.rooms.hold(topic, node_of(asker).endpoint_id, name, wish)
    return (await inside(holder, call)).name.lower()


class Questions(list):
    """Has each question that a handover asks, and passes it on unless ``answer_with`` says otherwise."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch):
        self._script, ask = None, Holders.ask

        async def note(holders, question):
            self.append(question)
            if self._script is None:
                return await ask(holders, question)
            status, after_s = self._script
            await sleep(after_s)
            if status is None:
                raise TransferStalled("no answer")
            return status

        monkeypatch.setattr(Holders, "ask", note)

    def answer_with(self, status, after_s=0.01):
        """None stands for silence."""
        self._script = status, after_s

    def pass_on(self):
        self._script = None

    async def during(self, seconds):
        """Return the hashes that are asked about in this time."""
        self.clear()
        await sleep(seconds)
        return [one.file.hash.hex() for one in self]
