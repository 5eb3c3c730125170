"""The file of a backup: what tar makes of it, and what a restore makes of a changed one."""

import gzip
import os
import tarfile
from random import Random

import pytest

from kukuri_sidecar.errors import BackupDamaged, BackupTooNew, FileExists, StorageError, WrongPassword
from kukuri_sidecar.node.storage.profile import RESTORING, Profile
from kukuri_sidecar.rooms.backup import encryption
from kukuri_sidecar.rooms.backup.archive import SMALL_BYTES, Member, packed
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.writing import back_up
from kukuri_sidecar.rooms.groups.log_file import SWEPT, LogFile, without_later_sweeps
from kukuri_sidecar.wire.hashes import content_hash

FOLDER = f"blobs/folders-1/{'a' * 64}.files"
FILES = {"identity.json": b"{}", f"{FOLDER}/庭/{'ばら' * 20}": b"rose" * 100, "topics.json": b""}


def quiet(done, size):
    assert done <= size


def content(folder):
    own = "lock", "format", "restored"
    files = [one for one in folder.rglob("*") if one.is_file() and one.name not in own]
    return {one.relative_to(folder).as_posix(): one.read_bytes() for one in files}


def made(folder, password=None, report=quiet, overwrite=False):
    for name, data in (FILES | {"diary.txt": b"the application's", "blobs/partials.json": b"{}"}).items():
        (folder / "old" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "old" / name).write_bytes(data)
    back_up(
        folder / "old", folder / "backup", password, report, files=True, overwrite=overwrite, unencrypted=True
    )
    return folder / "backup"


@pytest.fixture
def cheap_keys(monkeypatch):
    monkeypatch.setattr(encryption, "stretch", lambda password, salt: content_hash(password + salt))


def test_tar_reads_it(tmp_path):
    with tarfile.open(made(tmp_path)) as tar:
        assert {one.name: tar.extractfile(one).read() for one in tar.getmembers()[1:-1]} == FILES


def test_each_encrypted_backup_has_a_salt_of_its_own(cheap_keys):
    heads = [next(encryption.encrypted([], "roses")) for _ in range(2)]
    first, second = (head[len(encryption.MAGIC) + 1 :][: encryption.SALT_BYTES] for head in heads)
    assert first != second


def test_a_password_hides_it_and_may_come_in_another_normal_form(tmp_path):
    backup = made(tmp_path, "caf\u00e9")
    assert b"rose" not in backup.read_bytes()
    restore(backup, tmp_path / "new", "cafe\u0301", quiet)
    assert content(tmp_path / "new") == FILES
    if os.name != "nt":  # Windows has access lists instead of modes.
        assert not any(one.stat().st_mode & 0o077 for one in (backup, *(tmp_path / "new").rglob("*")))


@pytest.mark.parametrize("size", [encryption.PIECE_BYTES + step for step in (-1, 0, 1)])
def test_the_end_of_a_stream_is_proved(tmp_path, cheap_keys, size):
    pieces, path = list(encryption.encrypted([bytes(size)], "p")), tmp_path / "stream"
    path.write_bytes(b"".join(pieces))
    with path.open("rb") as file:
        assert b"".join(encryption.decrypted(file, "p")) == bytes(size)
    path.write_bytes(b"".join(pieces[:-1]))
    with path.open("rb") as file, pytest.raises(BackupDamaged):
        list(encryption.decrypted(file, "p"))


def mutant(rng, whole):
    data, at = bytearray(whole), rng.randrange(len(whole))
    match rng.randrange(4):
        case 0:
            del data[at:]
        case 1:
            data[at] ^= 1 << rng.randrange(8)
        case 2:
            data[at : at + rng.choice([0, 1, 512])] = rng.randbytes(rng.choice([0, 1, 512]))
        case _:  # A field of a header, with a checksum that fits.
            at = rng.randrange(len(whole) // 512) * 512
            data[at + rng.choice([0, 5, 124, 125, 133, 156, 345])] = rng.choice(b"\0/.0257LSx\x80\xff")
            data[at + 148 : at + 156] = b"%06o\0 " % tarfile.calc_chksums(data[at : at + 512])[0]
    return data


@pytest.mark.parametrize("password", [None, "p"])
def test_a_changed_file_is_restored_exactly_or_leaves_nothing(tmp_path, cheap_keys, password):
    backup, rng, refused = made(tmp_path, password), Random(1), 0
    whole, cases = backup.read_bytes(), int(os.environ.get("BACKUP_MUTANTS", "150"))
    for case in range(cases):
        backup.write_bytes(mutant(rng, whole))
        try:
            restore(backup, tmp_path / str(case) / "new", password, quiet)
        except (BackupDamaged, BackupTooNew, WrongPassword):
            refused += 1
            assert not (tmp_path / str(case)).exists()
        else:
            assert content(tmp_path / str(case) / "new") == FILES
    assert refused > 0.8 * cases


@pytest.mark.parametrize(
    "name", ["../escaped", "{}/escaped", f"{FOLDER}/../../../../../escaped", "blobs/partials.json", "lock"]
)
def test_no_name_leads_outside(tmp_path, name):
    (tmp_path / "backup").write_bytes(b"".join(packed([Member(name.format(tmp_path), 1, [b"x"])])))
    with pytest.raises(BackupDamaged, match="file name that is not allowed"):
        restore(tmp_path / "backup", tmp_path / "new", None, quiet)
    assert os.listdir(tmp_path) == ["backup"]


def with_another_salt(data):
    at = len(encryption.MAGIC) + 1
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


def with_a_huge_name(data):
    return b"".join(packed([Member(f"{FOLDER}/{'a' * SMALL_BYTES}", 0, [])]))


def with_endless_names(data):
    info = tarfile.TarInfo("topics.json")
    info.type = tarfile.GNUTYPE_LONGNAME
    return data[:1024] + info.tobuf(tarfile.GNU_FORMAT) * 2000


@pytest.mark.parametrize(
    ("written_with", "change", "read_with", "error", "words"),
    [
        (None, bytes, "p", WrongPassword, "not an encrypted backup"),
        ("p", bytes, None, WrongPassword, "give its password"),
        ("p", bytes, "q", WrongPassword, "not the backup's password"),
        ("p", with_another_salt, "p", BackupDamaged, "damaged"),
        ("p", lambda data: data.replace(b"backup\n\1", b"backup\n\2"), "p", BackupTooNew, "update"),
        (None, lambda data: data.replace(b'"version":1', b'"version":2'), None, BackupTooNew, "update"),
        (None, gzip.compress, None, BackupDamaged, "unpack it first"),
        (None, lambda data: data + bytes(encryption.PIECE_BYTES), None, BackupDamaged, "damaged"),
        (None, with_a_huge_name, None, BackupDamaged, "damaged"),
        (None, with_endless_names, None, BackupDamaged, "damaged"),
        (None, lambda _: b"".join(packed([Member("topics.json", -512, [])])), None, BackupDamaged, "damaged"),
    ],
)
def test_a_refused_restore_says_why(tmp_path, cheap_keys, written_with, change, read_with, error, words):
    backup = made(tmp_path, written_with)
    backup.write_bytes(change(backup.read_bytes()))
    with pytest.raises(error, match=words):
        restore(backup, tmp_path / "new", read_with, quiet)
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize("name", ["missing", "old/blobs"])
def test_a_folder_without_a_profile_replaces_no_backup(tmp_path, name):
    before = (backup := made(tmp_path)).read_bytes()
    with pytest.raises(StorageError, match="no profile"):
        back_up(tmp_path / name, backup, None, quiet, files=True, overwrite=True, unencrypted=True)
    assert backup.read_bytes() == before


def test_a_restore_replaces_nothing(tmp_path):
    backup = made(tmp_path)
    (tmp_path / "old/topics.json").write_text("newer")
    with pytest.raises(FileExists, match="not empty"):
        restore(backup, tmp_path / "old", None, quiet)
    assert (tmp_path / "old/topics.json").read_text() == "newer"


def test_an_empty_file_is_replaced(tmp_path):
    (tmp_path / "backup").touch()
    assert made(tmp_path, overwrite=True).read_bytes()
    assert sorted(os.listdir(tmp_path)) == ["backup", "old"]


def test_only_a_whole_backup_replaces_one_and_nothing_else(tmp_path):
    def interrupt(*_):
        raise KeyboardInterrupt

    before = made(tmp_path).read_bytes()
    with pytest.raises(KeyboardInterrupt):
        made(tmp_path, report=interrupt, overwrite=True)
    assert ((tmp_path / "backup").read_bytes(), sorted(os.listdir(tmp_path))) == (before, ["backup", "old"])
    made(tmp_path, overwrite=True).write_text("a letter")
    with pytest.raises(FileExists):
        made(tmp_path, overwrite=True)


def test_a_killed_restore_is_no_profile_and_can_be_repeated(tmp_path):
    (tmp_path / "new" / RESTORING / "blobs").mkdir(parents=True)
    with pytest.raises(StorageError, match="cut short"):
        Profile.open(tmp_path / "new")
    restore(made(tmp_path), tmp_path / "new", None, quiet)
    Profile.open(tmp_path / "new").close()


def test_a_retraction_during_the_backup_is_followed_again(tmp_path):
    profile, path = Profile.open(tmp_path), tmp_path / "log"
    log = LogFile(profile, path.name)
    log.append([b"early", SWEPT])
    size = path.stat().st_size
    log.append([b"late", SWEPT, b"last"])
    path.write_bytes(without_later_sweeps(path.read_bytes(), size))
    assert list(log.read()) == [b"early", SWEPT, b"late", b"last"]
    profile.close()
