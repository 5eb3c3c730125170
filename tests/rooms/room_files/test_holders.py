"""Which peers are asked to hold a room's files, and when a leave waits for one."""

from kits.named_rows import table
from kits.stakes_kit import LAPTOP
from kukuri_sidecar.rooms.replication.handover import CONNECT_S
from kukuri_sidecar.rooms.room_files.handover import expects_neighbor
from kukuri_sidecar.rooms.room_files.holders import Peer, holders_among

MEMBER = Peer(LAPTOP, is_near=True, keeps_files=False, is_keeper=False, is_let_in=True, is_member=True)
KEEPER = MEMBER._replace(keeps_files=True, is_keeper=True, is_member=False)


@table(
    "peer, is_private, role",
    {
        "a member": (MEMBER, True, "member"),
        "a member that is no neighbour": (MEMBER._replace(is_near=False, keeps_files=True), True, None),
        "a neighbour that has proved nothing": (MEMBER._replace(is_member=False), True, None),
        "a member that says it keeps files": (MEMBER._replace(keeps_files=True), True, "member"),
        "a keeper": (KEEPER, True, "keeper"),
        "a keeper that is no neighbour": (KEEPER._replace(is_near=False), True, "keeper"),
        "a keeper that has not spoken yet": (KEEPER._replace(keeps_files=False), True, "keeper"),
        "a removed keeper": (KEEPER._replace(is_let_in=False), True, None),
        "in public, a member": (MEMBER, False, "member"),
        "in public, a member that says it keeps files": (MEMBER._replace(keeps_files=True), False, "keeper"),
    },
)
def test_a_peer_is_asked_as_a_keeper_or_as_a_member_or_not_at_all(peer, is_private, role):
    keepers, members = holders_among([peer], is_private=is_private)
    assert (keepers, members) == ([LAPTOP] * (role == "keeper"), [LAPTOP] * (role == "member"))


@table(
    "has_neighbors, has_candidates, joined_for_s, waits",
    {
        "just joined, and dialling": (False, True, 0, True),
        "a neighbour has come": (True, True, 0, False),
        "nobody to dial": (False, False, 0, False),
        "nobody has come in time": (False, True, CONNECT_S, False),
    },
)
def test_a_leave_waits_for_the_first_neighbour(has_neighbors, has_candidates, joined_for_s, waits):
    assert (
        expects_neighbor(
            has_neighbors=has_neighbors, has_candidates=has_candidates, joined_for_s=joined_for_s
        )
        == waits
    )
