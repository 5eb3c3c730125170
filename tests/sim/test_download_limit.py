"""Under `down_bytes_per_s` a transfer moves from its first second, and the average keeps to the limit."""

from asyncio import sleep

import anyio
import pytest

from kukuri_sidecar.events import BlobProgressEvent
from kukuri_sidecar.rooms.streams.windows import WINDOW_BYTES
from sim.town.streams import Stream, seconds_until
from sim.town.town import in_town

CAP = 100_000


class Pair:
    async def meet(self, town):
        self.town = town
        self.ada, self.ben = laptops = [await town.laptop().start() for _ in range(2)]
        await sleep(2)
        self.topic_id = await self.ada.join(**town.new_room())
        await self.ben.join(**await self.ada.invite(self.topic_id))
        await town.talk([(self.topic_id, laptops)])
        await sleep(10)
        return self

    async def limit(self, cap):
        await self.ben.call("config.set", patch={"bandwidth": {"down_bytes_per_s": cap}})

    def line_bytes(self):
        return self.ben.sidecar.node.endpoint.carried()[1]

    async def stream(self, _tasks, size_bytes):
        """Begin a download, and return a function that tells how much of it Ben's program has."""
        reader, writer = (await Stream(self.ben, self.ada).open(self.topic_id)).ends
        writer.send(bytes(size_bytes))
        writer.send(b"")
        self.reader = reader
        return lambda: len(reader.got)

    async def file(self, tasks, size_bytes):
        folder = self.town.new_folder()
        (folder / "shared").write_bytes(self.town.rng.randbytes(size_bytes))
        added = await self.ada.call("blob.add", path=str(folder / "shared"))
        tasks.start_soon(lambda: self.ben.call("blob.get", ticket=added["ticket"], path=str(folder / "got")))

        def got():
            events = (one for one in self.ben.events if isinstance(one, BlobProgressEvent))
            return max((one.bytes for one in events if one.hash == added["hash"]), default=0)

        return got


@pytest.mark.repeated
@pytest.mark.parametrize("kind", [Pair.stream, Pair.file])
@pytest.mark.parametrize(("cap", "abort_seen_by"), [(CAP, "write"), (CAP, "read"), (CAP // 5, None)])
@in_town
async def test_a_large_download_begins_at_half_of_the_limit(town, kind, cap, abort_seen_by):
    pair = await Pair().meet(town)
    if abort_seen_by:  # Its window is wide, and arrives after the limit is set.
        got = await pair.stream(None, 4_000_000)
        if abort_seen_by == "write":  # After the program's end, the sidecar reads its socket no more.
            pair.reader.send(b"")
        while got() < 1_500_000:  # noqa: ASYNC110
            await sleep(0.01)
    await pair.limit(cap)
    if abort_seen_by:
        await sleep(1)
        pair.reader.abort()
    async with anyio.create_task_group() as tasks:
        got = await kind(pair, tasks, 2_000_000)
        await sleep(3)
        assert cap <= got() <= 3 * cap
        await sleep(7)
        assert 5 * cap <= got() <= 10 * cap
        tasks.cancel_scope.cancel()


@pytest.mark.long
@in_town
async def test_streams_and_files_share_the_limit_and_pay_off_their_first_windows(town):
    pair = await Pair().meet(town)
    await pair.limit(CAP)
    began, before = town.now, pair.line_bytes()
    async with anyio.create_task_group() as tasks:
        downloads = [await kind(tasks, 3_000_000) for kind in (pair.stream, pair.file) * 2]
        await sleep(45)
        assert 0.9 < (pair.line_bytes() - before) / (town.now - began) / CAP < 1.05
        assert min(got() for got in downloads) > 45 * CAP / 12
        tasks.cancel_scope.cancel()


@pytest.mark.repeated
@pytest.mark.parametrize("kind", [Pair.stream, Pair.file])
@in_town
async def test_downloads_that_fit_into_a_window_keep_to_the_limit(town, kind):
    pair = await Pair().meet(town)
    await pair.limit(CAP)
    began = town.now
    for _ in range(5):
        async with anyio.create_task_group() as tasks:
            got = await kind(pair, tasks, 2 * CAP)
            await seconds_until(town, lambda got=got: got() == 2 * CAP)
    assert 10 <= town.now - began < 16


@pytest.mark.long
@in_town
async def test_files_that_fit_into_one_turn_keep_to_the_limit(town):
    pair = await Pair().meet(town)
    await pair.limit(CAP)
    began = town.now
    async with anyio.create_task_group() as tasks:
        for _ in range(40):
            await pair.file(tasks, CAP // 25)
    assert town.now - began > 1.2


@pytest.mark.repeated
@pytest.mark.parametrize("by", ["sender", "reader"])
@in_town
async def test_programs_get_no_more_than_the_limit_however_often_streams_are_aborted(town, by):
    pair = await Pair().meet(town)
    await pair.limit(CAP)
    began, before, readers = town.now, pair.line_bytes(), []
    for _ in range(10):
        reader, writer = (await Stream(pair.ben, pair.ada).open(pair.topic_id)).ends
        readers.append(reader)
        reader.send(b"")
        writer.send(bytes(WINDOW_BYTES))
        await sleep(1)
        (writer if by == "sender" else reader).abort()
        assert await seconds_until(town, lambda reader=reader: reader.ending) < 2
    allowed = CAP * (town.now - began)
    assert allowed / 3 < sum(len(one.got) for one in readers) <= allowed
    # QUIC lets each stream send its first window unasked.
    assert pair.line_bytes() - before <= allowed + len(readers) * WINDOW_BYTES
