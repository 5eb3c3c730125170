"""Damage anywhere in a file costs only the entries that it touches, and the original bytes are kept."""

import json
import re
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from compat.stored.first_profile import BOOTSTRAP_ADDRESS
from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.errors import IdentityCorrupt, StorageError
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.dht.memory import DhtMemory
from kukuri_sidecar.node.storage.identity import from_profile
from kukuri_sidecar.node.storage.profile import MAX_BACKUPS, Profile
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history import old_files
from kukuri_sidecar.rooms.persistence.memory import Memory
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import sign_packet

RELEASED = Path(__file__).parents[1] / "compat/stored/profile-1"
TOPICS = (RELEASED / "topics.json").read_bytes()
READERS = {
    "topics": Memory.topics,
    "peers": lambda memory: memory.peers(0),
    "opinions": Memory.opinions,
    "bans": Memory.bans,
    "records": Memory.records,
    "dht": lambda memory: DhtMemory(memory, [BOOTSTRAP_ADDRESS]).nodes()[False].nodes,
}
PAGE = 4096


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Profile]:
    with closing(Profile.open(tmp_path)) as profile:
        yield profile


def read(profile: Profile, name: str, data: bytes) -> tuple[list[object], list[str]]:
    (profile.path / f"{name}.json").write_bytes(data)
    memory = Memory(profile)
    return list(READERS[name](memory)), memory.warnings


def overwrite(data: bytes, at: int, new: bytes) -> bytes:
    return data[:at] + new + data[at + len(new) :]


@pytest.mark.parametrize("name", READERS)
@pytest.mark.repeated
def test_a_bad_byte_or_a_cut_anywhere_in_an_entry_spares_the_others(profile: Profile, name: str) -> None:
    content = json.loads((RELEASED / f"{name}.json").read_bytes())
    entries = content["families"][0]["nodes"] if name == "dht" else content[name]
    key, value = next(iter(entries[0].items()))
    entries[:] = [entries[0] | {key: digit * len(value)} for digit in "123"]
    data, middle = json.dumps(content).encode(), json.dumps(entries[1]).encode()
    (first, _, last), _ = read(profile, name, data)
    for at in range(data.index(middle), data.index(middle) + len(middle)):
        for byte in (b"\0", b"\xff", b'""'):
            found, (warning,) = read(profile, name, data[:at] + byte + data[at + 1 :])
            assert (found[0], found[-1]) == (first, last)
            assert f"{name}.json.corrupt" in warning
        assert read(profile, name, data[:at])[0] == [first]


def test_a_bad_byte_in_a_member_spares_its_topic(profile: Profile) -> None:
    topics, _ = read(profile, "topics", overwrite(TOPICS, TOPICS.index(b'"members":["') + 20, b"\xff"))
    assert (len(topics), topics[0].name, topics[0].members) == (3, "garden", [])


def test_a_topic_is_not_salvaged_without_its_secret(profile: Profile) -> None:
    sound, _ = read(profile, "topics", TOPICS)
    for match in re.finditer(rb"[][{},:]|(?<=\d)\d,", TOPICS):
        for byte in (b"}", b"\0"):
            topics, _ = read(profile, "topics", overwrite(TOPICS, match.start(), byte))
            assert all(topic in sound for topic in topics)


def test_a_file_of_another_version_is_not_salvaged(profile: Profile) -> None:
    assert read(profile, "topics", TOPICS.replace(b'"version":1', b'"version":2')[:-3])[0] == []


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_files_that_an_editor_saved_are_not_damaged(profile: Profile, encoding: str) -> None:
    def saved(data: bytes) -> bytes:
        return ("\ufeff" + json.dumps(json.loads(data), indent=2).replace("\n", "\r\n")).encode(encoding)

    assert read(profile, "topics", saved(TOPICS)) == read(profile, "topics", TOPICS)
    key, _ = from_profile(profile)
    profile.write("identity.json", saved(profile.read("identity.json")))
    assert from_profile(profile)[0].seed == key.seed


def test_a_key_that_is_not_utf8_is_refused_as_damaged(profile: Profile) -> None:
    profile.write("identity.json", b'{"version":1,"secret_key_hex":"\xff"}')
    with pytest.raises(IdentityCorrupt, match="damaged"):
        from_profile(profile)


def test_backups_are_kept_even_of_a_file_that_was_never_loaded(profile: Profile) -> None:
    backups = {
        "topics.json.corrupt": b"{",
        "topics.json.2.corrupt": TOPICS[:-9],
        "topics.json.3.corrupt": b"",
    }
    for data in backups.values():
        profile.write("topics.json", data)
        Memory(profile).save_topics([])
    assert {name: profile.read(name) for name in backups} == backups
    for data in (b"[", TOPICS[:-8]):
        profile.write("topics.json", data)
        Memory(profile).save_topics([])
        found = {file.name: file.read_bytes() for file in profile.path.glob("*.corrupt")}
        assert found == backups | {f"topics.json.{MAX_BACKUPS}.corrupt": data}


@pytest.mark.parametrize("data", [b"{", TOPICS[:-9]], ids=["whole", "entry"])
def test_nothing_is_overwritten_before_there_is_a_backup(profile: Profile, data: bytes) -> None:
    profile.write("topics.json", data + b"?")
    memory, replace = Memory(profile), Path.replace
    refuse = Mock(side_effect=OSError("disk full"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            Path, "replace", lambda old, new: refuse() if new.suffix == ".corrupt" else replace(old, new)
        )
        topics = memory.topics()
        assert ["topics.json" in warning for warning in memory.warnings] == [True]
        with pytest.raises(StorageError):
            memory.save_topics(topics)
    memory.save_topics(topics)
    assert profile.read("topics.json.corrupt") == data + b"?"


def text(number: int) -> bytes:
    return b"<%03d>" % number + b"." * 300


def without_page_of(data: bytes, content: bytes) -> bytes:
    return overwrite(data, data.index(content) // PAGE * PAGE, bytes(PAGE))


Damage = Callable[[bytes], bytes]
DATABASE_DAMAGE: dict[str, Damage] = {
    "header": lambda data: overwrite(data, 0, bytes(100)),
    "schema": lambda data: data.replace(b"CREATE TABLE", b"CREATE \xffABLE"),
    "column name": lambda data: data.replace(b"envelope", b"envelopx").replace(b"signature", b"signaturx"),
    "root page": lambda data: overwrite(data, PAGE, bytes(PAGE)),
    "index entry": lambda data: overwrite(data, 3 * PAGE - 1, b"?"),
    "leaf page": lambda data: without_page_of(data, text(30)),
    "cut short": lambda data: data[:-PAGE],
    "one value": lambda data: data.replace(b"<030>", b"<03x>"),
}
# After these, SQLite cannot find the table, or the root of its tree.
UNREADABLE = [DATABASE_DAMAGE[name] for name in ("header", "schema", "root page")]
each_damage = pytest.mark.parametrize("damage", DATABASE_DAMAGE.values(), ids=DATABASE_DAMAGE)


@each_damage
def test_a_history_keeps_the_messages_that_sqlite_can_reach(profile: Profile, damage: Damage) -> None:
    rows = {(0, b"%d" % number, text(number)) for number in range(60)}
    old_files.append(profile, "history", [Row(0, *row[:2], 0, row[2]) for row in sorted(rows)])
    profile.write("history", damage(profile.read("history")))
    old = old_files.read(profile.path / "history")
    assert old.damage
    assert set(old.rows) <= rows
    assert len(set(old.rows)) > 45 or damage in UNREADABLE


@each_damage
def test_a_store_keeps_the_records_that_sqlite_can_reach(
    tmp_path: Path, damage: Damage, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "store"
    packets = [sign_packet(SecretKey(bytes([number]) * 32), text(number), 5) for number in range(60)]
    with closing(PacketStore(path, wall_ms)) as store:
        assert all(map(store.put, packets))
    with closing(sqlite3.connect(path)) as database:  # This removes stale copies of rows from free space.
        database.executescript("PRAGMA secure_delete = ON; VACUUM")
    path.write_bytes(data := damage(path.read_bytes()))
    with closing(PacketStore(path, wall_ms)) as store:
        found = [packet for one in packets if (packet := store.get(one.public_key))]
        assert found == [one for one in packets if one in found]
        assert len(found) > 45 or damage in UNREADABLE
        assert all(map(store.put, packets))
        assert len(store) == len(packets)
    assert ["damaged" in message for message in caplog.messages] == [True]
    if b"<03x>" in data:
        with closing(sqlite3.connect(path)) as database:
            assert database.execute("SELECT substr(dns, 1, 5) FROM damaged").fetchall() == [(b"<03x>",)]
    else:
        assert (tmp_path / "store.corrupt").read_bytes() == data
