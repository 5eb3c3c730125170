"""What `make bench-sixty` does with the profiles. Each use starts a new sidecar on a copy."""

from __future__ import annotations

import json
import shutil
import tempfile
import time
from base64 import b64decode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from rows import median
from sixty_groups import GROUPS, NAME_KEY, STORAGE_KEY
from sixty_hashing import peaks, watched
from sixty_host import PATIENCE_S, Cost, Sidecar, Version, address_in, require
from sixty_profiles import CACHE, FILE_BYTES, RARE_WORD

from kukuri_sidecar.rooms.room_files.service import RESUME_S
from kukuri_sidecar.rooms.room_files.spares import MAX_SPARES
from peers.sidecar import Json

Costs = dict[str, Cost]  # by row
EVENTS = ["topic.member", "topic.entry", "topic.synced", "topic.syncing", "topic.marked", "topic.state"]
EVENTS += ["blob.*", "state.changed", "state.synced", "group.*", "account.*"]
UNREAD_ENTRIES, PAGE_MESSAGES, MEETING_S = 10, 64, 120


@contextmanager
def scratch() -> Iterator[Path]:
    """Yield a folder on the profiles' disk, as the system's temporary one may be in memory."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        yield Path(folder)


@contextmanager
def started(version: Version, profile: Path, groups: int = GROUPS) -> Iterator[Sidecar]:
    with Sidecar(version) as ada:
        answer = ada.initialize(profile, STORAGE_KEY)
        require(answer["restored_topics"] >= groups, f"{groups} groups, not {answer}")
        require(not answer["warnings"], f"no warnings, not {answer['warnings']}")
        yield ada
        ada.require_relay()


@contextmanager
def on_a_copy(version: Version, profile: Path, groups: int = GROUPS) -> Iterator[Sidecar]:
    with scratch() as folder, started(version, shutil.copytree(profile, folder / "ada"), groups) as ada:
        yield ada


def open_rooms(ada: Sidecar, bootstrap: Sequence[str] = ()) -> list[str]:
    """Make the calls of the Node client's `remembered({ names: true })`, and return the groups' ids."""
    ada.ask("events.subscribe", types=EVENTS, cursor_prefix="bench ")
    listed = [one for one in ada.ask("topic.list")["topics"] if one["remember"]]
    ada.ask("state.get", topic_id=ada.ask("account.get")["store"], key=NAME_KEY)
    names = set()
    for topic in listed:
        room = {"topic_id": topic["topic_id"]}
        how = {"mode": "signed", "presence": {}, "access": topic["access"], "follow": {"name": "bench 0"}}
        ada.ask("topic.join", **room, **how, bootstrap=bootstrap)
        people = ada.ask("group.members", **room)["people"]
        names.add(json.loads(b64decode(ada.ask("state.get", **room, key=NAME_KEY)["value_b64"])))
        for one in people:
            require(ada.ask("state.get", **room, key=f"~{one['person']}/{NAME_KEY}")["value_b64"], "a name")
        ada.ask("topic.list", topic_ids=[topic["topic_id"]])
        ada.ask("topic.handle", **room, owner="bench", names=[], messages=True)
        ada.ask("topic.members", **room)
    require(names == {f"group {number}" for number in range(GROUPS)}, f"{GROUPS} names, not {names}")
    return [one["topic_id"] for one in listed]


def in_all(ada: Sidecar, rooms: list[str], method: str, **params: object) -> list[Json]:
    return ada.ask_all((method, {"topic_id": one, **params}) for one in rooms)


def show_last_messages(ada: Sidecar, rooms: list[str]) -> None:
    pages = in_all(ada, rooms, "topic.history", folded=True, limit=1)
    require(all(len(page["messages"]) == 1 for page in pages), "a last message in each group")


def first_screen(ada: Sidecar, bootstrap: Sequence[str] = ()) -> list[str]:
    rooms = open_rooms(ada, bootstrap)
    show_last_messages(ada, rooms)
    badges = [one["count"] for one in in_all(ada, rooms, "topic.count", folded=True, unread="")]
    require(0 < max(badges) <= UNREAD_ENTRIES, f"a few unread messages, not {badges}")
    return rooms


def index(version: Version, profile: Path) -> Costs:
    """Have a profile indexed in place. Then mark all but its newest messages as read."""
    with started(version, profile) as ada:
        rooms = open_rooms(ada)
        show_last_messages(ada, rooms)
        ada.rest()
        cost = ada.cost()
        pages = in_all(ada, rooms, "topic.history", folded=True, limit=UNREAD_ENTRIES)
        posts = [one for page in pages for one in page["messages"]]
        require(all(any(one.get(what) for one in posts) for what in ("edited", "reactions")), "folded posts")
        oldest = [min(page["messages"], key=lambda one: one["author_time_ms"]) for page in pages]
        ada.ask_all(
            ("topic.mark_read", {"topic_id": topic_id, "up_to": one["message_id"]})
            for topic_id, one in zip(rooms, oldest, strict=True)
        )
        ada.rest()
        return {"first indexing": cost, "then mark_read in all groups": ada.cost()}


def settle(version: Version, profile: Path) -> None:
    """Let a version do in place what it does only once to a profile."""
    with started(version, profile) as ada:
        first_screen(ada)
        ada.rest()


def bare_start(version: Version, profile: Path | None, turns: int) -> Cost:
    """Return the cost of `initialize` for a profile, or an empty one, that has been opened before."""
    costs, groups = [], GROUPS if profile else 0
    with scratch() as opened:
        if profile:
            shutil.copytree(profile, opened, dirs_exist_ok=True)
        with started(version, opened, groups) as ada:
            ada.rest()
        for _ in range(turns):
            with on_a_copy(version, opened, groups) as ada:
                costs.append(ada.cost())
    return _median(costs)


def start(version: Version, profile: Path, turns: int) -> Costs:
    """Take the CPU times without the relay, and the memory with it."""
    timed, weighed = _start(version.without_relay(), profile, turns), _start(version, profile, turns)
    return {name: Cost(timed[name].cpu_s, weighed[name].mb) for name in timed}


def _start(version: Version, profile: Path, turns: int) -> Costs:
    starts, screens = [], []
    for _ in range(turns):
        with on_a_copy(version, profile) as ada:
            starts.append(ada.cost())
            first_screen(ada)
            screens.append(ada.cost())
    return {"initialize": _median(starts), "first screen": _median(screens)}


def alone(version: Version, profile: Path) -> Costs:
    """Start without a neighbour, and wait for what the unconfirmed files cause."""
    with on_a_copy(version, profile) as ada:
        ada.rest(RESUME_S + 1)
        ada.rest()
        return {"at rest, alone": ada.cost()}


def search(version: Version, profile: Path) -> Costs:
    with on_a_copy(version, profile) as ada:
        pages = in_all(ada, first_screen(ada), "topic.history", search=RARE_WORD, search_fields=["text"])
        require([len(page["messages"]) for page in pages] == [1] * GROUPS, "one hit in each group")
        return {"search in all groups at once": ada.cost()}


def folded(version: Version, profile: Path) -> Costs:
    """Search, count and page in all groups at once. One process does it all, so what stays adds up."""
    costs = {}
    with on_a_copy(version, profile) as ada:
        rooms = first_screen(ada)
        pages = in_all(ada, rooms, "topic.history", folded=True, search=RARE_WORD, search_fields=["text"])
        require([len(page["messages"]) for page in pages] == [1] * GROUPS, "one hit in each group")
        costs["folded search in all groups"] = ada.cost()
        counts = [one["count"] for one in in_all(ada, rooms, "topic.count", folded=True)]
        unread = [one["count"] for one in in_all(ada, rooms, "topic.count", folded=True, unread="unused")]
        require(sum(counts) > sum(unread) > sum(counts) / 4, "all messages of others to be unread")
        costs["then folded counts"] = ada.cost()
        pages = in_all(ada, rooms, "topic.history", folded=True, limit=PAGE_MESSAGES)
        sizes = [len(page["messages"]) for page in pages]
        require(sizes == [min(one, PAGE_MESSAGES) for one in counts], f"full pages, not {sizes}")
        costs["then folded pages"] = ada.cost()
    return costs


def cursors(version: Version, profile: Path) -> Costs:
    with on_a_copy(version, profile) as ada:
        rooms = first_screen(ada)
        messages = sum(one["count"] for one in in_all(ada, rooms, "topic.count", folded=True)) + ada.messages
        in_all(ada, rooms, "topic.follow", folded=True, past=True, name="bench 1")
        ada.read_messages(messages)
        return {"folded cursors from the beginning": ada.cost()}


def backup(version: Version, profile: Path) -> Costs:
    with scratch() as folder, on_a_copy(version, profile) as ada:
        first_screen(ada)
        path = folder / "backup"
        options = {"path": str(path), "password": RARE_WORD, "files": True}
        samples = watched(ada.pid, lambda: ada.ask("profile.backup", **options))
        least_bytes = sum(one.stat().st_size for one in profile.glob("history*")) // 4
        require(path.stat().st_size > least_bytes > 0, "the histories in the backup")
        outside, within = peaks(samples)
        return {
            "backup with a password": Cost(ada.cpu_s(), outside),
            "hashing its password": Cost(None, within),
        }


def unfetched(version: Version, profile: Path) -> tuple[float, float]:
    """Return the CPU seconds of a backup without files, and of one that counts them as none is fetched."""

    def cpu_s(*, files: bool) -> float:
        before = ada.cpu_s()
        told = ada.ask("profile.backup", path=str(folder / f"{files}"), password=RARE_WORD, files=files)
        require(any(one["code"] == "backup_lacks_unfetched" for one in told["notes"]) == files, "a count")
        return ada.cpu_s() - before

    with scratch() as folder:
        copy = shutil.copytree(profile, folder / "ada", ignore=shutil.ignore_patterns("blobs"))
        with started(version, copy) as ada:
            ada.rest()
            return cpu_s(files=False), cpu_s(files=True)


def connected(version: Version, profile: Path, others: Path) -> Costs:
    """Meet the phone and the keeper, whose profiles are in ``others``, and hand all files over."""
    with scratch() as folder:
        (config := folder / "config.json").write_text(json.dumps(version.config()))
        options = ["--data-dir", str(shutil.copytree(others / "keeper", folder / "keeper"))]
        options += ["--invitations", str(others / "invitations"), "--config", str(config)]
        with Sidecar(version, "serve", "keeper", *options) as keeper, Sidecar(version) as phone:
            phone.initialize(shutil.copytree(others / "phone", folder / "phone"))
            addresses = [address_in(json.loads(keeper.read_line(MEETING_S))), phone.address()]
            with on_a_copy(version, profile) as ada:
                rooms = first_screen(ada, addresses)
                _meet(ada, {one.partition("@")[0] for one in addresses})
                _hand_over(ada, phone, rooms)
                states = {one["state"] for one in in_all(ada, rooms, "topic.sync")}
                require(states == {"synced"}, f"all groups to be synced, not {states}")
                ada.rest()
                _meet(ada, {one.partition("@")[0] for one in addresses})
                return {"connected, peak": ada.cost(), "connected, idle": Cost(None, ada.resident_mb())}


def _hand_over(ada: Sidecar, phone: Sidecar, rooms: list[str]) -> None:
    """The keeper keeps no files, so the phone takes as many spare copies as it can."""
    deadline = time.monotonic() + PATIENCE_S
    files = ada.ask("blob.usage")["files"]
    taken = min(files, MAX_SPARES)
    while phone.ask("blob.usage")["spare_bytes"] < taken * FILE_BYTES:
        require(time.monotonic() < deadline, f"the phone to take {taken} files")
        ada.rest()
        # A file that has met a busy phone would wait for minutes, unless the host waits for it.
        in_all(ada, rooms, "topic.sync", sent=True, timeout_ms=1_000)
    ada.rest()
    unsent = sum(len(one.get("unsent_files", ())) for one in in_all(ada, rooms, "topic.sync"))
    require(unsent == files - taken, f"a receipt for each of these files, but {unsent} are unsent")


def _meet(ada: Sidecar, endpoint_ids: set[str]) -> None:
    deadline = time.monotonic() + MEETING_S
    while sum(endpoint_ids <= set(one["neighbors"]) for one in ada.ask("topic.list")["topics"]) < GROUPS:
        require(time.monotonic() < deadline, "the keeper and the phone as neighbours in each group")
        ada.rest()


def _median(costs: list[Cost]) -> Cost:
    return Cost(median(one.cpu_s or 0 for one in costs), median(one.mb for one in costs))
