"""The seventeen invariants of groups. Each check names its number; only honest devices are judged.

 1. Equal sets of records give equal states, in any order of arrival.
 2. No further record revives an ended grant.
 3. A device that knows of an end never writes under a secret that the ended device can derive.
 4. Nothing signed outside a cut adds a member or device, until an admin confirms it.
 5. No keeper and no unredeemed invitation yields a read key or a valid message.
 6. Once partitions heal, all active devices hold the same messages and read all that are due to them.
 7. Without membership changes, new epochs cease.
 8. A device that was away for any time gets in through one active device.
 9. Nobody admits by an invitation that it knows to be expired, ended or used up; excess is reported.
10. No honest peer is banned, and all queues stay bounded.
11. A record is on disk before it is sent.
12. Nobody is out unless somebody named them, or they are listed as in doubt.
13. What a staying member once held ends up at every staying member, unless it was lost in a restore.
14. Whom a rightful admin has removed is active only by a decision or invitation that knew of the removal.
15. A device's removal leaves no link of its person open that the remover knew.
16. Equal records give equal owners, and only an earlier owner or she herself ends one.
17. An End by an owner who has resigned is not taken from her own devices.
"""

from __future__ import annotations

import hmac
from contextlib import suppress

from nacl import bindings as sodium
from nacl.exceptions import CryptoError

from kukuri_sidecar.proto.group import log as core_log
from kukuri_sidecar.proto.group.doubts import Doubts
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.wire import group_log as wire
from sim.group_liars import Liars
from sim.group_model import View
from sim.group_net import Message, Net, Node, Watcher, require

DEVICES = ("device", "keeper")


class Judge(Watcher):
    def __init__(self, net: Net, liars: Liars) -> None:
        self.net, self.model, self.liars = net, net.model, liars
        self.decided: set[bytes] = set()  # After a restore, a stranger can bring a device its own decision.

    # --- all the time --------------------------------------------------------------------------------------

    def grew(self, node: Node, before: View, peer: Node | None) -> None:
        model, view, roster = self.model, node.view, node.group.roster
        active = {key: grant.id for key, grant in roster.active.items()}
        require(view.live.issuperset(active.values()), 2, f"{node} has an ended device as active")
        self._removals_hold(node)
        owners = {one.key for one in roster.persons() if roster.role_of(one) == "owner"}
        require(owners == view.owners, 16, f"{node} has other owners than the rules")
        require(active == view.active, 4, f"{node} has other devices as active than the rules")
        unnamed = {model.rights[one].key for one in view.live if model.rights[one].kind in DEVICES}
        require(unnamed <= _listed(node), 12, f"{node} has lost somebody whom nobody has named")
        doubted = {model.rights[one].key for one in view.doubted}
        require(doubted == set(node.group.doubts.grants), 12, f"{node} has other doubts than the rules")
        require(view.recalled >= set(node.group.doubts.recalls), 4, f"{node} recalls without a decision")
        new = {one.id: one.record for one in node.log.entries[len(before.names) :]}
        self.decided.update(new if node.is_confirming else ())
        foreign, own_keys = [], (node.id, node.person_id)
        for name, record in new.items():
            if (
                peer
                or (node.is_confirming and model.contents[name] in self.net.public)
                or not record.by
                or model.rights[record.by].key not in own_keys
            ):
                foreign.append(record)
            elif isinstance(record.body, wire.Confirm):
                is_decision = node.log.group_id in record.body.admissions
                require(name in self.decided or not is_decision, 4, f"{node} settles a doubt by itself")
            elif isinstance(record.body, wire.Admit):
                past = model.view(model.past[name] - {name})
                require(
                    past.is_open(record.body.via, record.body.request.device, node.wall_ms()),
                    9,
                    f"{node} admits by a dead invitation",
                )
                is_outdated = past.is_outdated(record.body.via, record.body.request.device)
                require(not is_outdated, 9, f"{node} undoes a removal by an older invitation")
        if foreign and any(model.rights[one].key == node.id for one in before.made):
            bringers = (
                [peer] if peer else [one for one in node.peers if one.lies or new.keys() & one.view.names]
            )
            is_brought = any(
                one.id in before.active or (not peer and one.id in view.active) for one in bringers
            )
            only_admits = all(
                isinstance(one.body, wire.Invite | wire.Admit | wire.Confirm | wire.Share) for one in foreign
            )
            strangers = {model.rights[one].key for one in view.made} - {
                model.rights[one].key for one in before.made
            }
            is_brought |= node.is_confirming or (only_admits and any(one.id in strangers for one in bringers))
            require(is_brought, 4, f"{node} takes records from a device that is out")
        hers = {
            model.rights[x.person].key
            for x in map(model.rights.get, before.made)
            if peer and x.key == peer.id
        }
        for record in (one for one in foreign if isinstance(one.body, wire.End)):
            is_hers = before.has_resigned(record.by) and model.rights[record.by].key in hers
            require(not is_hers, 17, f"{node} takes an End from an owner who has resigned")
        if peer and peer.id in before.active:
            person = model.rights[before.active[peer.id]].person
            if any(self._is_by(one, person) for one in foreign):
                require(
                    not self._has_flooded(view, person, core_log.RESERVE_BYTES), 10, f"{node} takes a flood"
                )

    def _removals_hold(self, node: Node) -> None:
        """Goes by keys and by the device's own roster, so that it does not rest on the model's rule."""
        model, view, roster = self.model, node.view, node.group.roster
        counted = {one.id for one in roster.counted}
        grants = {one.id: one for device in roster.active.values() for one in device.chain}
        for grant in grants.values():
            same = (one.id for one in node.log.by_key[grant.key] if one is not grant)
            for old, end in ((one, end) for one in same for end in view.removals(one) if end in counted):
                seen, record = model.view(model.past[end]).made, model.records[end]
                has_power = grant.person.id not in model.owners or record.office in model.owners
                # A remover who saw both grants has chosen between them.
                if not (record.office and has_power) or old not in seen or grant.id in seen:
                    continue
                permits = []
                for entry in (one for one in grant.made if isinstance(one.record.body, wire.Admit)):
                    body = entry.record.body
                    recalls = [one for one in model.records if one[:8] == body.request.nonce[:8]]
                    permits += [body.via] if model.rights[body.via].terms else recalls or [entry.id]
                    permits += counted.intersection(view.decisions(entry.id))
                is_promotion = grant.id in model.owners  # No removal of her earlier grant reaches it.
                is_known = is_promotion or any(end in model.past[one] for one in permits)
                require(is_known, 14, f"{node} has somebody as active whose return knew of no removal")

    def sent(self, node: Node, peer: Node, frame: wire.Records) -> None:
        require(set(frame.contents) <= set(node.disk), 11, f"{node} sends a record that it has not saved")
        if frame.contents and peer.id not in node.view.active:
            model, view = self.model, node.view
            grants = [one for one in view.made if model.rights[one].key == peer.id]
            if peer.id in view.recalled:
                return
            if not grants and self._is_insider(peer, view):
                return
            is_known = bool(grants) or peer.id in node.group.claims
            told = frozenset().union(*(model.past[end] for end in view.all_ends if is_known))
            require(told.issuperset(map(wire.record_id, frame.contents)), 3, f"{node} tells {peer} too much")

    def _is_insider(self, peer: Node, view: View) -> bool:
        """Return whether a device has had a record that follows the end of each device that has gone."""
        rights, past = self.model.rights, self.model.past
        gone = [one for one in view.made if one not in view.live and rights[one].kind in DEVICES]
        ends = [view.ends_of(one) for one in gone if rights[one].key not in view.active]
        return any(all(some & (past[one] - {one}) for some in ends) for one in peer.view.names & view.names)

    def opened(self, node: Node, peer: Node) -> None:
        require(peer.id in node.view.active, 3, f"{node} passes messages to {peer}, which is out")
        # A flood is refused from all of its person's devices, and with it what they have built on it.
        if self._has_flooded(peer.view, self.model.rights[node.view.active[peer.id]].person):
            return
        if not peer.lies and node.id in node.met[peer].active and node.id in peer.view.active:
            require(
                node.met[peer].all_ends <= node.view.names, 3, f"{node} hands over before it has heard {peer}"
            )

    def links(self, node: Node, person: bytes) -> None:
        """Judge a device that has just removed one of this person's."""
        for name in node.view.live:
            if self.model.rights[name].kind == "link" and self.model.rights[name].person == person:
                require(
                    not node.view.is_open(name, bytes(32), node.wall_ms()), 15, f"{node} leaves a link open"
                )

    def stores(self) -> None:
        for node in self.net.honest:
            for one in node.store if node.group.is_in else ():
                is_keepers = self.model.rights[one.grant].kind == "keeper"
                require(not is_keepers, 5, f"{node} holds a keeper's message")

    def _is_by(self, record: wire.Record, person: bytes) -> bool:
        return bool(record.by) and not record.office and self.model.rights[record.by].person == person

    def _has_flooded(self, view: View, person: bytes, more: int = 0) -> bool:
        names = [name for name, one in view.records.items() if self._is_by(one, person)]
        return (
            sum(len(self.model.contents[one]) + core_log.ENTRY_BYTES for one in names)
            > core_log.MEMBER_BYTES + more
        )

    def _can_share(self, node: Node) -> bool:
        """A liar's flood uses up the share of the log that its person's honest devices write into."""
        return not self._has_flooded(node.view, node.group.own.person.id, -2 * core_log.RESERVE_BYTES)

    # --- when all have come to rest ------------------------------------------------------------------------

    def meeting(self, hub: Node) -> None:
        """Judge devices that are connected to ``hub``, and perhaps to nobody else."""
        camp = [hub, *(one for one in hub.peers if self._are_fellows(hub, one))]
        for node in camp[1:]:
            require(node.view.names == hub.view.names, 8, f"{node} and {hub} have different logs")
        self.net.done["pairs"] += len(camp) - 1
        if hub.id not in hub.view.active:
            return
        readers = [one for one in camp if self.model.rights[hub.view.active[one.id]].kind == "device"]
        for admin in (one for one in readers if hub.view.offices(one.group.own.person.id)):
            for device, claim in hub.group.open_claims().items():
                is_due = not claim.is_referred and device in {one.id for one in hub.peers}
                if is_due and hub.view.names.issuperset(claim.exits) and admin.group.is_in:
                    is_told = device in _listed(admin) or device in admin.group.refused
                    require(is_told, 12, f"a doubt does not get from {hub} to {admin}")
                    self.net.done["referrals"] += admin is not hub
        # Only a device that holds the secret can answer a complaint about a box, and a keeper passes none on.
        if hub in readers or not self.net.done["bad boxes"]:
            self._messages(camp, readers)
        if hub.group.can_write and not self.net.done["floods"]:
            self._boxes(hub)
        for node in hub.peers:
            if node not in camp:
                self._outsider(node, hub, readers)

    def comeback(self, admin: Node, node: Node) -> None:
        """Judge a device that ``admin`` has confirmed, while all honest ones are connected to that."""
        rights, view = self.model.rights, admin.view
        if self.model.view(view.names | node.view.names).active.get(admin.id) is None:
            return
        if node.id in view.active:
            require(node.group.is_in, 12, f"{node} does not learn that it is back")
            self.net.done["returns"] += 1
        for grant in (one for one in view.doubted if rights[one].key == node.id):
            # An ended device needs its person's key, which it or a device that is in must hold.
            holders = [one for one in self.net.honest if one.person_id == rights[rights[grant].person].key]
            has_key = node in holders or any(one.group.person_key for one in holders)
            is_stranded = rights[grant].kind == "device" and grant not in view.live and not has_key
            has_left = node.view.ends_of(grant) - set(node.view.removals(grant))
            # Nobody takes an End from a device that is out, so no decision can know one that only it has.
            is_stranded |= grant not in view.live and not node.view.ends_of(grant) <= view.names
            require(is_stranded or has_left, 12, f"{node} does not come back")

    def _boxes(self, node: Node) -> None:
        """A device that is away must find its boxes in the log, as it may meet only a keeper."""
        view = node.view
        for epoch in node.group.keyring.newest:
            bodies = (
                one.body for name, one in view.records.items() if epoch == getattr(one.body, "epoch", name)
            )
            boxes = b"".join(getattr(one, "boxes", b"") for one in bodies)
            is_covered = all(key[:8] in boxes for key in view.active if self._reads(view, key))
            require(is_covered, 6, f"{node} leaves a device without a box")

    def _are_fellows(self, hub: Node, node: Node) -> bool:
        """Two devices of which neither knows the other as a member meet if one of them knows of no End."""
        union = self.model.view(hub.view.names | node.view.names)
        both = {
            key
            for key, one in union.active.items()
            if not self._has_flooded(union, self.model.rights[one].person)
        }
        is_known = hub.id in node.view.active or node.id in hub.view.active
        can_prove = all(one.id in one.view.active and not one.lies for one in (hub, node))
        is_introduced = can_prove and not (hub.view.all_ends and node.view.all_ends)
        return hub.id in both and node.id in both and (is_known or is_introduced)

    def _messages(self, camp: list[Node], readers: list[Node]) -> None:
        """A message is due unless the secret of its epoch has gone with devices that are out or lie."""
        secrets = {name for one in readers if self._can_share(one) for name in one.group.keyring.secrets}
        if camp[0].log.group_id not in secrets:
            return
        epochs = {name[:16] for name in secrets}
        held = dict.fromkeys(
            one for node in camp for one in node.once if one.envelope.payload[40:56] in epochs
        )
        for node in camp:
            require(node.group.is_in, 8, f"{node} is not in")
            require(
                node not in readers or secrets <= set(node.group.keyring.secrets), 6, f"{node} lacks a secret"
            )
            for one in held:
                require(one in node.store, 13, f"{node} lacks a message")
                if one.plain and node in readers:
                    require(node.access.open(one.envelope) == one.plain, 6, f"{node} cannot read a message")
                    self.net.done["messages read"] += 1

    def _outsider(self, node: Node, hub: Node, readers: list[Node]) -> None:
        model, view = self.model, hub.view
        own = node.view.active.get(node.id)
        if own in view.made and own not in view.live and hub.id in node.view.active:
            require(node.id in view.active, 8, f"{node} is not told of its end")
        if node.id in view.active or not hub.group.is_in:
            return
        union = model.view(view.names | node.view.names)
        is_unnamed = any(model.rights[one].key == node.id for one in node.view.live & union.live)
        if is_unnamed and hub.id in node.view.active and node.id not in hub.group.refused:
            require(node.id in _listed(hub) or self.net.done["floods"], 12, f"{hub} does not list {node}")
        if own in view.live and hub.id in node.view.active:
            require(own in union.active.values(), 12, f"{node} is not told that it is in doubt")
        writers = [one for one in readers if one.group.can_write]
        judges = [hub] if hub in writers else [hub, *writers] if hub not in readers and writers else []
        for request in node.group.requests() if judges else ():
            vias = [one for one in view.made if model.rights[one].key == request.key]
            for via in (one for one in vias if bool(request.person) == (model.admits(one) == "member")):
                is_spent = any(
                    wire.record_id(one + request.id) in view.made.keys() - view.live for one in vias
                )
                is_open = all(view.is_open(via, node.id, one.wall_ms()) for one in judges)
                is_spent = is_spent or view.is_outdated(via, node.id)
                is_spent = is_spent or view.missed_by(wire.Admit(via, request), view.names)
                is_early = any(one[:8] == request.nonce[:8] for one in node.view.names - view.names)
                require(is_spent or is_early or not is_open, 8, f"{node} is kept waiting")

    def order(self, node: Node) -> None:
        """Give a new log the same records in another order."""
        model, view, log = self.model, node.view, core_log.Log(node.log.group_id)
        waiting = self.net.rng.sample(list(view.records), len(view.records))
        while waiting:
            name = next(one for one in waiting if all(up in log.by_id for up in model.records[one].parents))
            log.add(model.contents[name], is_trusted=True)
            waiting.remove(name)
        require(
            _state(Roster(log)) == _state(node.group.roster), 1, f"the order of records matters to {node}"
        )
        counted, _, active, _ = _state(node.group.roster)
        require(counted == view.counted & view.names, 4, f"{node} counts other records than the rules")
        for grant, is_excess in active.values():
            require(is_excess == view.is_excess(grant), 9, f"{node} misreports excess")

    def secrecy(self, seeds: list[bytes]) -> None:
        """Try every secret that a key can get out of all records on every message that it must not read."""
        net = self.net
        written = [one for one in net.messages if one.plain]
        holders = {one.key.seed: self.liars.secrets.get(one, []) for one in net.nodes}
        for seed, made_up in (holders | {one: [] for one in seeds}).items():
            public, expanded = sodium.crypto_sign_seed_keypair(seed)
            if barred := [one for one in written if not self._reads(one.known, public)]:
                keys = [_derive(one, b"read") for one in self._derivable(expanded, made_up)]
                is_member = any(
                    one.key == public and one.kind == "device" for one in self.model.rights.values()
                )
                for message in barred:
                    net.done["barred messages"] += 1
                    if any(self._opens(key, message) for key in keys):
                        require(
                            self._is_back(public, message.known), 3 if is_member else 5, "an outsider reads"
                        )

    def _reads(self, view: View, key: bytes) -> bool:
        return key in view.active and self.model.rights[view.active[key]].kind == "device"

    def _is_back(self, key: bytes, known: View) -> bool:
        """Return whether a device reads the history rightly.

        It does if a record that the author lacked has let it in, and its giver knew of all who had gone.
        """
        model, kinds = self.model, ("person", "device")
        ends = {end for one, some in known.ends.items() if model.rights[one].kind in kinds for end in some}
        pasts = (past for name, past in model.past.items() if name in model.valid and ends <= past)
        return any(
            self._reads(model.view(past), key) and not self._reads(model.view(past & known.names), key)
            for past in pasts
        )

    def _derivable(self, expanded: bytes, made_up: list[bytes]) -> list[bytes]:
        secret_key = sodium.crypto_sign_ed25519_sk_to_curve25519(expanded)
        bodies = [
            one.body for one in self.model.records.values() if isinstance(one.body, wire.Epoch | wire.Share)
        ]
        found = [*made_up, self.net.nodes[0].keys.secret[32:]]
        for body in (one for one in bodies if any(one.sender)):
            shared = sodium.crypto_box_beforenm(body.sender, secret_key)
            for at in range(0, len(body.boxes), 56):
                with suppress(CryptoError):
                    found.append(
                        sodium.crypto_box_open_afternm(body.boxes[at + 8 : at + 56], bytes(24), shared)
                    )
        found = list(dict.fromkeys(found))
        for secret in found:
            key = _derive(secret, b"chain")
            for chain in (one.chain for one in bodies if isinstance(one, wire.Epoch)):
                plain = _decrypt(key, bytes(24) + chain, b"") or b""
                found += [one for at in range(0, len(plain), 32) if (one := plain[at : at + 32]) not in found]
        return found

    def _opens(self, key: bytes, message: Message) -> bool:
        payload, author = message.envelope.payload, message.envelope.author
        return _decrypt(key, payload[56:], self.net.nodes[0].log.group_id + author + payload[:56]) is not None


def _listed(node: Node) -> set[bytes]:
    return {*node.group.roster.active, *(key for one in node.group.in_doubt() for key in one.devices)}


def _state(roster: Roster):
    active = {key: (one.id, roster.is_excess(one)) for key, one in roster.active.items()}
    roles = {one.id: roster.role_of(one) for one in roster.persons()}
    return (
        {one.id for one in roster.counted},
        {one.id for one in roster.usable},
        active,
        (roles, Doubts(roster).listed()),
    )


def _derive(secret: bytes, label: bytes) -> bytes:
    return hmac.digest(secret, b"kukuri-sidecar/group/1/" + label, "sha256")


def _decrypt(key: bytes, sealed: bytes, associated: bytes) -> bytes | None:
    try:
        return sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed[24:], associated, sealed[:24], key)
    except CryptoError:
        return None
