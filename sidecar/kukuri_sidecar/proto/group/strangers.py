"""Examines the records of a peer that our log does not have as active. It may be a removed person."""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.proto.group.doubts import Claim, Doubts
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import ENTRY_BYTES, Entry, Log
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.wire.group_log import (
    PROOFS,
    Admit,
    Confirm,
    Invite,
    Request,
    Share,
    encode_record,
    record_proof,
)

# A removed person can make up any number of strangers in doubt, so both places for them are bounded.
MAX_UNCOUNTED_BYTES = 512 << 10
MAX_CLAIMS = 16


def examine(group: Group, peer: bytes, contents: Sequence[bytes]) -> bool:
    """Return whether the records make the peer active, and note any doubt. Raises DecodeError."""
    roster = _trial(group, peer, contents)
    if peer in roster.active:
        return True
    if _may_claim(group, peer):
        _note_doubt(group, peer, Doubts(roster), is_referred=False)
    return False


def proofs_for(group: Group, peer: bytes) -> bytes:
    """Return what shows a stranger that we hold the log. Fillers hide how many removals that has."""
    return b"" if group.own is None or peer in group.log.by_key else own_proofs(group, peer)


def own_proofs(group: Group, peer: bytes) -> bytes:
    """Return the same for any peer, as one that we know may not know us."""
    first, *later = (one.record.signature for one in group.roster.landmarks)
    secrets = [first, *later[1 - PROOFS :]]
    secrets += [group.device.seed + first + bytes([at]) for at in range(len(secrets), PROOFS)]
    return b"".join(sorted(record_proof(one, group.device.endpoint_id, peer) for one in secrets))


def introduction(group: Group, peer: bytes, proofs: bytes, requests: Sequence[Request]) -> int:
    """Return a bit for each record to offer a peer that claims to have records which we lack.

    It may be a member whose admission we have missed. If its proofs show that, it gets the whole log, as it
    must hear of our removals before it talks to us. Otherwise it gets only the admission that a restore has
    written, which nobody else could bring it.
    """
    own, former = group.own, [key.endpoint_id for key in group.keyring.former]
    if own is None or not _is_unknown(group, peer):
        return 0
    if is_missed_member(group, peer, proofs, requests):
        return (1 << len(group.log.entries)) - 1
    via = group.log.via_of(own.made[0])
    if group.admit_to_home and via:  # It may have admitted itself with the recovery secret.
        return 1 << via.made[0].index | 1 << own.made[0].index
    return sum(1 << one.index for one in own.made if one.chain and one.chain[0].key in former)


def is_missed_member(group: Group, peer: bytes, proofs: bytes, requests: Sequence[Request]) -> bool:
    """Return whether the proofs show a member whose admission we have missed."""
    # Whoever came by an invitation that we know as withdrawn may be in doubt, and must show its log first.
    is_withdrawn = any(via.is_ended for one in requests for via in group.log.by_key.get(one.key, ()))
    return bool(proofs) and _is_unknown(group, peer) and not is_withdrawn and _is_insider(group, peer, proofs)


def is_news(group: Group, device: bytes) -> bool:
    """Return whether a claim that is passed on to us is worth a trial."""
    return (
        _may_claim(group, device) and device not in group.roster.active and device not in group.open_claims()
    )


def examine_referred(group: Group, device: bytes, contents: Sequence[bytes]) -> None:
    """Note the claim of a device that somebody else has met, if the records show it. Raises DecodeError."""
    if is_news(group, device):
        _note_doubt(group, device, Doubts(_trial(group, device, contents)), is_referred=True)


def _is_unknown(group: Group, peer: bytes) -> bool:
    return peer not in group.log.by_key and peer not in group.claims and peer not in group.refused


def _is_insider(group: Group, peer: bytes, proofs: bytes) -> bool:
    """Return whether the peer holds a record that was kept from every device which we know to be out."""
    own_id = group.device.endpoint_id
    return any(
        record_proof(one.record.signature, peer, own_id) in proofs for one in group.roster.inner_landmarks
    )


def _may_claim(group: Group, peer: bytes) -> bool:
    return group.is_in and peer not in group.doubts.grants and peer not in group.refused


def _trial(group: Group, peer: bytes, contents: Sequence[bytes]) -> Roster:
    trial = Log(group.log.group_id)
    for entry in group.log.entries:
        trial.add(encode_record(entry.record), is_trusted=True)
    for content in contents:
        trial.add(content, carrier=peer)
    # The signature of one whom we know counts, whoever has brought it.
    group.log.unknown_signers |= {one: None for one in trial.unknown_signers if one in group.log.grants}
    return Roster(trial)


def _note_doubt(group: Group, peer: bytes, trial: Doubts, *, is_referred: bool) -> None:
    log, grant = group.log, trial.grants.get(peer)
    group.claims.pop(peer, None)
    if grant is None:
        return
    fresh = [one for one in trial.roster.log.select(grant.made[0].past) if one.id not in log.by_id]
    contents = tuple(encode_record(one.record) for one in fresh)
    exits = tuple(end.id for end in trial.roster.exits_of(grant))
    only_admits = all(isinstance(one.record.body, Invite | Admit | Confirm | Share) for one in fresh)
    is_harmless = only_admits and peer not in log.by_key and all(name in log.by_id for name in exits)
    uncounted = [one for one in log.entries if one not in group.roster.counted]
    if is_harmless and not is_referred and _size_bytes([*uncounted, *fresh]) <= MAX_UNCOUNTED_BYTES:
        for content in contents:
            log.add(content, is_trusted=True)
    elif _size_bytes(fresh) <= MAX_UNCOUNTED_BYTES:
        if len(group.claims) == MAX_CLAIMS:
            del group.claims[next(iter(group.claims))]
        group.claims[peer] = Claim(trial.of(peer), contents, exits, grant.made[0].id, is_referred)


def _size_bytes(entries: Sequence[Entry]) -> int:
    return sum(len(encode_record(one.record)) + ENTRY_BYTES for one in entries)
