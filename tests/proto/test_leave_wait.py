"""How long a leave waits for the receipts of its files."""

from math import inf

from kits.named_rows import table
from kukuri_sidecar.proto.file_handover import LeaveWait


@table(
    "latest, counts, is_uploading, deadline",
    {
        "a receipt renews the time": (20, [9, 8], False, 3),
        "no receipt does not": (20, [9, 9], False, 2),
        "nor one that replaces a voided one": (20, [8, 9, 8], False, 2),
        "not beyond the limit": (2.5, [9, 8], False, 2.5),
        "an earlier limit takes no time away": (-inf, [9, 8], False, 2),
        "an upload does not keep a dialog waiting": (20, [9, 9], True, 2),
        "a patient one waits for an upload": (inf, [9, 9], True, 3),
        "but not for nothing": (inf, [9, 9], False, 2),
    },
)
def test_what_moves_the_deadline(latest, counts, is_uploading, deadline):
    wait = LeaveWait(0, 2, latest)
    for now, count in enumerate(counts):
        wait.note(now, count, is_uploading=is_uploading)
    assert wait.deadline == deadline


@table(
    "latest, counts, goes_on",
    {
        "a wait with a limit has one try": (20, [9, 8], [False, False]),
        "a patient one always has a second": (inf, [9, 9], [True, False]),
        "and more while they bring receipts": (inf, [9, 8, 7, 7], [True, True, True, False]),
    },
)
def test_which_try_is_followed_by_another(latest, counts, goes_on):
    wait, found = LeaveWait(0, 2, latest), []
    for count in counts:
        wait.note(0, count, is_uploading=False)
        found.append(wait.take_try())
    assert found == goes_on
