"""Why a keeper refuses a group or a peer, and what its operator can do (docs/reference/keeper.md)."""

REASONS = {
    "closed": "this keeper takes no new groups; to take them, start it with --enrol",
    "starting": "no new group is taken until the saved ones are open; the app will ask again",
    "deleted": "a group that you deleted or banned was offered again; `rooms --allow` lets it return",
    "total": "no new groups are taken, as 80 % of --total or of the disk is used; raise --total, free some "
    "space, or delete groups",
    "max-topics": "no new groups are taken, as all places are used; raise --max-topics, delete groups, or "
    "add a keeper",
    "conflict": "the offered group is here already, but not for this caller or not served now; `rooms` lists "
    "what is here, and after `rooms --delete` a room that was never marked as enrolled can enrol",
    "wrong-key": "a caller has another access key than the one that was first offered for its group; anybody "
    "can cause this, so act only if the group's members get keeper_refused: put a keeper's invitation from "
    "them into --invitations, or else run `rooms --delete` and `rooms --allow`",
    "error": "an offered group could not be taken",
    "quota": "a group's messages or state have filled their part of the quota, so not all that is new is "
    "kept; raise --quota, or delete the group",
    "device-groups": "a device has as many groups as one may have; delete some of them, or add a keeper",
    "waiting": "too many offered groups have not admitted this keeper yet; they expire within a minute",
    "network-waiting": "too many groups that one network has offered have not admitted this keeper yet; they "
    "expire within a minute",
    "network-groups": "one network, or all relayed callers, have their share of the groups; raise "
    "--max-topics, and open a UDP port",
    "network-rate": "one network, or all relayed callers, have offered a day's share of new groups; wait, "
    "and open a UDP port",
    "network-peers": "one network, or all relayed callers, have their share of the connections; raise "
    "max_peers, and open a UDP port",
    "max-peers": "a peer was turned away for lack of room: to take more, raise max_peers",
    "address-peers": "a peer was turned away for lack of room: to take more, raise limits.connections_per_ip",
    "proof-of-work": "a peer had too little proof of work; raise max_peers, or lower admission.pow_bits",
}
OTHER_IDENTITY = (
    "enrolled groups have admitted another keeper id but never this one, so they are not served and the old "
    "ticket does not work; stop the keeper and put its old identity.json back, or else give the apps the new "
    "ticket and delete these groups with `rooms --delete`"
)
UNCLAIMED = (
    "enrolled.sqlite lacks enrolled groups, as it was lost or replaced by an older copy; their data stays, "
    "and each is served again when one of its members connects"
)
UNSERVED_FILES = (
    "files are not served and no new ones are kept, as a room from the file of invitations has no quota of "
    "its own; the stored ones stay on the disk, so restart with --files and a size that holds them"
)
NO_HOME_RELAY = (
    "the ticket names no relay, as none has answered, so apps with `relay.mode: only` may not reach this "
    "keeper; check `relay.urls` and the network, and restart it before you ship the ticket"
)
# Key: the setting by which the pool of peers has refused.
OF_SETTING = {
    "max_peers": "max-peers",
    "limits.connections_per_ip": "address-peers",
    "admission.pow_bits": "proof-of-work",
}
