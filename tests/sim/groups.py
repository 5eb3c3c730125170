"""`make sim-groups`: the life of a group through partitions, crashes, backups, wrong clocks and liars.

It runs the production core. `group_judge` has the invariants, and `group_breaks` the faults of ``--break``.
"""

from __future__ import annotations

import argparse
import sys
import time
import traceback
from collections import Counter
from contextlib import suppress
from random import Random
from unittest.mock import patch

from kits.group_kit import signed
from kukuri_sidecar.errors import InDoubt, LimitReached, NotAdmitted, NotPermitted, Removed, UnknownMember
from kukuri_sidecar.proto.group import log as core_log
from kukuri_sidecar.proto.group.asking import public_key, renewed
from kukuri_sidecar.proto.group.keyring import Keyring
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import Retract, Share, encode_record
from sim.group_breaks import BREAKS, broken
from sim.group_judge import Judge
from sim.group_liars import Liars
from sim.group_net import Net, Node, Violation, require

DAY_MS = 86_400_000
SKEWS_MS = (0, 0, 40, -3_600_000, 30 * DAY_MS, -9_000 * DAY_MS, 9_000 * DAY_MS)
MAX_NODES = 9
QUOTA_BYTES = 150_000  # of a member, so that a flood is cheap


class Run:
    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.has_rare_start = seed % 10 == 7
        self.has_quarrels = seed % 4 == 2
        self.has_lost_phone = seed % 20 == 10
        self.net = Net(self.rng)
        self.liars = Liars(self.net)
        self.has_owners = self.liars.promotes = seed % 10 == 8
        self.judge = self.net.watcher = Judge(self.net, self.liars)
        self.tickets: list[tuple[str, bytes]] = []
        self.founder = Node(self.net)
        self.founder.save()

    def play(self) -> None:
        rng, net = self.rng, self.net
        if self.has_rare_start:
            self.found_with_conflicts()
        else:
            self.found()
        if self.has_lost_phone:
            self.lose_phone()
        steps = {
            self.write: 8, self.invite: 2, self.join: 3, self.restore_person: 0.5, self.rejoin: 1,
            self.appoint: 1, self.remove: 3, self.end_other: 1, self.leave: 0.7, self.retract: 0.3,
            self.crash: 1.5, self.back_up: 2, self.set_clock: 1, self.split: 2, self.meet: 6,
            self.lie: rng.choice([0, 10, 20, 30]), Node.do_chores: 4, self.decide: 3, self.cross: 1.5,
            self.thin_out: rng.choice([0, 0, 10]), self.undo: 1, self.disagree: 8 * self.has_quarrels,
            self.promote: 5 * self.has_owners, self.depose: 3 * self.has_owners,
            self.resign: 5 * self.has_owners,
        }  # fmt: skip
        for step in rng.choices(list(steps), list(steps.values()), k=rng.choice([30, 60, 100])):
            node = rng.choice(net.nodes)
            with suppress(NotPermitted, LimitReached):
                step(node)
            for one in net.nodes:
                one.note()
            for _ in range(rng.choice([0, 1, 2, 4])):
                net.turn()
            net.pass_messages()
            net.now += rng.choice([0, 0.01, 1, 3, 3, 100])
        self.judge.stores()
        self.heal()

    def found(self) -> None:
        rng, net, founder = self.rng, self.net, self.founder
        for role in ["member", "member", *rng.sample(["member", "keeper", "keeper", "device"], 2)]:
            self.invite(founder, role)
            net.connect(Node(net, self.keys_for(*self.tickets[-1])), founder)
        net.settle()
        if rng.random() < 0.3:
            self.invite(net.nodes[1], "device")
            net.connect(Node(net, self.keys_for(*self.tickets[-1])), net.nodes[1])
            net.connect(net.nodes[-1], founder)
            net.settle()
        for _ in range(rng.choice([0, 1, 2])):
            self.appoint(founder)
        founder.write()
        net.settle()

    def found_with_conflicts(self) -> None:
        """Begin with the conflicts that chance arranges too seldom."""
        net, owner = self.net, self.founder

        def invite(inviter: Node, role: str = "member") -> GroupKeys:
            self.tickets.append((role, inviter.group.invite(role, 1, inviter.wall_ms() + DAY_MS)[1]))
            inviter.note()
            net.settle()
            return self.keys_for(*self.tickets[-1])

        def meet(first: Node, second: Node) -> Node:
            net.connect(first, second)
            net.settle()
            return first

        # A member pretends that the owner's invitation was sent through the log, to nobody.
        member, keys = meet(Node(net, invite(owner)), owner), invite(owner)
        member.log.add(signed(member.group, Share(owner.log.entries[-1].id, bytes(32), b"")))
        member.note()
        net.settle()
        admin = meet(Node(net, keys), owner)
        self.judge.meeting(owner)
        tablet = meet(Node(net, invite(member, "device")), owner)
        owner.group.appoint(person := owner.group.roster.active[admin.id].person)
        # A newcomer crosses the withdrawal of its invitation.
        keys = invite(owner)
        net.disconnect(owner, member)
        self.end(owner, owner.log.by_key[public_key(keys.ticket)][0])
        net.disconnect(meet(Node(net, keys), member), member)
        meet(member, owner)
        owner.write()
        self.judge.secrecy([])
        # A demoted admin ends two devices, and a stranger brings these Ends first.
        net.disconnect(owner, admin)
        self.end(owner, owner.group.roster.office_of(person))
        for one in (member, tablet):
            self.end(admin, admin.group.roster.active[one.id])
        meet(meet(Node(net, invite(admin)), admin), owner)
        meet(admin, owner)
        # Both are confirmed, and a thief tries the tablet's link before the tablet does.
        net.disconnect(owner, tablet)
        for one in (tablet, member):
            self.confirm(owner, one.id)
        net.settle()
        self.steal(owner, tablet)
        net.settle()
        self.judge.comeback(owner, meet(tablet, owner))
        # Somebody keeps an invitation for the time after its removal.
        admin.keys = admin.group.keys = invite(owner).with_person(admin.keys.person)
        net.disconnect(owner, admin)
        meet(admin, owner)
        self.end(owner, person)
        net.settle()

    def lose_phone(self) -> None:
        """The owner's lost phone withdraws an invitation and admits somebody, who meets one other device."""
        net, owner, other = self.net, self.founder, self.rng.choice(self.net.nodes[1:])

        def bring(inviter: Node, role: str) -> Node:
            self.tickets.append((role, inviter.group.invite(role, 1, inviter.wall_ms() + DAY_MS)[1]))
            inviter.note()
            net.connect(node := Node(net, self.keys_for(*self.tickets[-1])), inviter)
            net.settle()
            net.disconnect(node, inviter)
            return node

        phone = bring(owner, "device")
        self.end(owner, owner.group.roster.active[phone.id])
        self.end(phone, phone.log.grants[phone.group.invite("member", 1, 0)[0]])
        net.connect(bring(phone, "member"), other)
        net.settle()
        self.judge.meeting(other)

    def heal(self) -> None:
        """Liars fall silent, and the others meet through one device: first a keeper, then a member."""
        rng, net, judge = self.rng, self.net, self.judge
        for node in net.nodes:
            for peer in list(node.peers):
                if node.lies or rng.random() < 0.5:
                    net.disconnect(node, peer)
        for is_keeper in (True, False):
            hubs = [one for one in net.honest if one.group.own and one.keys.is_keeper == is_keeper]
            if hubs:
                hub = rng.choice(hubs)
                for node in net.honest:
                    net.connect(hub, node)
                net.settle()
                judge.meeting(hub)
                judge.order(hub)
        self.confirm_all()
        writers = [one for one in net.honest if one.group.can_write]
        for node in writers:
            node.write()
        net.settle()
        size = len(net.model.records)
        for node in writers:
            self.write(node)
        net.settle()
        require(len(net.model.records) == size, 7, "records go on being made")
        judge.stores()
        judge.secrecy([seed for _, seed in self.tickets])

    def confirm_all(self) -> None:
        """The owner confirms the honest ones who are in doubt, and they must come back."""
        net, owner = self.net, self.founder
        for node in net.honest:
            net.connect(owner, node)
        net.settle()
        confirmed: dict[Node, None] = {}
        for node in net.honest * 3:  # The records of one who returns can bring further doubts.
            if owner.group.can_write and any(node.id in one.devices for one in owner.group.in_doubt()):
                confirmed[node] = None
                self.confirm(owner, node.id)
                net.settle()
        for node in confirmed if owner.group.can_write else ():
            self.judge.comeback(owner, node)
        if owner.group.own:
            self.judge.meeting(owner)

    def confirm(self, node: Node, device: bytes) -> None:
        node.is_confirming, before = True, node.view
        others = {
            key for one in node.group.doubts.listed() if device not in one.devices for key in one.devices
        }
        is_claim = device in node.group.claims
        # The records of a claim can end the admin itself, or the one who claims.
        with suppress(InDoubt, NotAdmitted, Removed, NotPermitted, UnknownMember):
            node.group.confirm(device)
            self.net.done["confirmations"] += 1
        node.note()
        node.is_confirming = False
        require(
            is_claim or node.view.recalled & others <= before.recalled, 4, f"{node} recalls another device"
        )

    def keys_for(self, role: str, seed: bytes) -> GroupKeys:
        person = self.rng.randbytes(32) if role == "member" else b""
        return GroupKeys(self.founder.keys.secret, is_keeper=role == "keeper", ticket=seed, person=person)

    def admin(self, node: Node, but: tuple[Node, ...] = ()) -> Node:
        """Mostly choose a device that takes itself for an admin's, as others are only refused."""
        admins = [
            one
            for one in self.net.nodes
            if one not in but and one.group.can_write and one.group.roster.office_of(one.group.own.person)
        ]
        return self.rng.choice(admins) if admins and self.rng.random() < 0.85 else node

    # --- steps ---------------------------------------------------------------------------------------------

    def write(self, node: Node) -> None:
        if node.group.can_write:
            node.write(to_state=self.rng.random() < 0.25)

    def invite(self, node: Node, role: str = "") -> None:
        rng = self.rng
        lasts_ms = 7 * DAY_MS if role else rng.choice([5_000, 7 * DAY_MS, 7 * DAY_MS])
        role = role or rng.choice(["member", "member", "member", "device", "keeper"])
        node = node if role == "device" else self.admin(node)
        if node.group.can_write:
            uses = rng.choice([1, 1, 3]) if role == "member" else 1
            self.tickets.append((role, node.group.invite(role, uses, node.wall_ms() + lasts_ms)[1]))
            self.answer(node)

    def join(self, node: Node) -> None:
        if len(self.net.nodes) < MAX_NODES:
            self.net.connect(Node(self.net, self.keys_for(*self.rng.choice(self.tickets[-3:]))), node)

    def restore_person(self, node: Node) -> None:
        if len(self.net.nodes) < MAX_NODES and (seed := node.keys.person) and not node.lies:
            keys = GroupKeys(
                node.keys.secret, is_keeper=False, ticket=seed, person=seed, nonce=self.rng.randbytes(16)
            )
            self.net.connect(Node(self.net, keys), self.rng.choice(self.net.nodes))

    def rejoin(self, _: Node) -> None:
        is_keeper = self.tickets[-1][0] == "keeper"
        if out := [one for one in self.net.nodes if not one.group.own and one.keys.is_keeper == is_keeper]:
            self.take_ticket(self.rng.choice(out))

    def take_ticket(self, node: Node) -> None:
        offer = self.keys_for(*self.tickets[-1])
        node.keys = node.group.keys = renewed(node.group.roster, node.id, node.keys, offer)
        node.is_due = True

    def appoint(self, _: Node) -> None:
        if (group := self.founder.group).can_write:
            group.appoint(self.rng.choice(group.roster.persons()))
            self.answer(self.founder)

    def owner(self, node: Node) -> Node:
        """Mostly choose a device that takes itself for an owner's."""
        owners = [one for one in self.net.nodes if one.group.can_write and one.group.ownership]
        return self.rng.choice(owners) if owners and self.rng.random() < 0.9 else node

    def promote(self, node: Node) -> None:
        if (node := self.owner(node)).group.can_write:
            if self.rng.random() < 0.3:
                self.split(node)
            node.group.promote(self.rng.choice(node.group.roster.persons()))
            self.answer(node)
            self.net.done["promotions"] += 1
            if self.rng.random() < 0.4:  # The new owner hears of it, and shows her key.
                for one in self.net.honest:
                    self.talk(node, one, 3)
                    one.do_chores()
                    self.talk(node, one, 2)

    def depose(self, node: Node) -> None:
        """An owner lowers another's role, or removes her or a device of hers, who then returns by her key."""
        rng, group = self.rng, (node := self.owner(node)).group
        if not (group.can_write and (others := group.roster.other_owners(group.own.person.key))):
            return
        other = rng.choice(others)
        devices = [one for one in group.roster.active.values() if one.person.key == other.key]
        if rng.random() < 0.4:
            self.split(node)
        match rng.randrange(4):
            case 0:
                group.make_admin(group.roster.grants_of(other.key)[0])
            case 1:
                group.demote(other)
            case 2:
                group.end(group.find(other.key))
            case _:
                self.end(node, rng.choice(devices))
        self.answer(node)
        for one in [one for one in self.net.honest if one.person_id == other.key][:1]:
            self.restore_person(one)

    def resign(self, node: Node) -> None:
        """An owner steps down and is invited again. Then her old backup tries to remove her successor."""
        net, group = self.net, (node := self.owner(node)).group
        own = group.ownership if group.can_write and group.person_key and not node.lies else None
        if not (own and (heirs := group.roster.successors_of(own.key))):
            return
        keys, disk = node.keys, [encode_record(one.record) for one in node.log.entries]
        group.end([one for one in node.log.persons_with(own.key) if not one.is_ended])
        node.note()
        node.save()
        net.done["resignations"] += 1
        heir = next(one for one in net.nodes if one.id in node.view.active and self.is_of(one, heirs[0]))
        self.talk(node, heir)
        if self.rng.random() < 0.2 or len(net.honest) < 3 or not heir.group.is_admin:
            return
        self.tickets.append(("member", heir.group.invite("member", 1, heir.wall_ms() + DAY_MS)[1]))
        heir.note()
        self.take_ticket(node)
        self.talk(node, heir)
        node.keys, node.disk, node.backup = keys, disk, None
        self.liars.recruit(node)
        node.start()
        node.group.end(node.group.find(heirs[0].key))
        node.note()
        self.talk(node, heir)
        net.done["old backups of an owner"] += 1

    def is_of(self, node: Node, person) -> bool:
        rights = self.net.model.rights
        return any(one.key == node.id and rights[one.person].key == person.key for one in rights.values())

    def remove(self, node: Node) -> None:
        rng, node = self.rng, self.admin(node)
        others = [one for key, one in node.group.roster.active.items() if key != node.id]
        if node.group.can_write and others:
            lying = [one for one in others if any(liar.id == one.key for liar in self.liars.all)]
            device = rng.choice(lying if lying and rng.random() < 0.6 else others)
            target = rng.choice([device, device.person, device.person])
            if rng.random() < 0.4:
                self.split(node)
            self.end(node, target)
            removed = next(one for one in self.net.nodes if one.id == device.key)
            if rng.random() < 0.4:
                self.recruit(removed)
            self.net.turn()
            if removed.lies:
                if rng.random() < 0.3:
                    self.recruit(rng.choice(self.net.nodes))
                self.liars.haunt(removed, rng.choice(self.net.honest) if node.lies else node)

    def cross(self, node: Node) -> None:
        """An admin who is cut off admits or removes somebody, while the owner ends or demotes it."""
        net, rng, owner, node = self.net, self.rng, self.founder, self.admin(node)
        if node is owner or not (node.group.can_write and owner.group.can_write):
            return
        for peer in list(owner.peers):
            net.disconnect(owner, peer)
        if device := owner.group.roster.active.get(node.id):
            self.end(owner, rng.choice([device, device.person, *owner.log.offices(device.person)]))
        if rng.random() < 0.5 and len(net.nodes) < MAX_NODES:
            self.tickets.append(("member", node.group.invite("member", 1, node.wall_ms() + DAY_MS)[1]))
            node.note()
            net.connect(Node(net, self.keys_for(*self.tickets[-1])), node)
        else:
            other = rng.choice(list(node.group.roster.active.values()))
            self.end(node, rng.choice([other, other.person]))

    def undo(self, victim: Node) -> None:
        """The owner confirms one device of a person whom a demoted admin has removed."""
        if self.wrong(victim, self.admin(victim)):
            self.confirm(self.founder, victim.id)
            self.steal(self.founder, victim)

    def disagree(self, victim: Node) -> None:
        """One admin confirms somebody or invites them anew, while another, who is cut off, removes them."""
        net, rng, owner = self.net, self.rng, self.founder
        if victim is owner:
            return
        self.appoint(owner)
        for node in net.honest:
            self.talk(owner, node, 1)
        if not (
            victim.id in owner.group.doubts.grants
            or self.wrong(victim, self.admin(victim, but=(owner, victim)))
        ):
            return
        active = owner.group.roster.active
        others = [one for one in net.honest if one not in (owner, victim) and one.id in active]
        others = [one for one in others if active[one.id].kind == "device"]
        if not (others and owner.group.can_write):
            return
        owner.group.appoint(active[(second := rng.choice(others)).id].person)
        owner.note()
        self.talk(owner, second)
        remover, friend = rng.sample([owner, second], 2)
        for peer in list(remover.peers):
            net.disconnect(remover, peer)
        grant = remover.group.doubts.grants.get(victim.id)
        if not (grant and remover.group.can_write and friend.group.can_write):
            return
        self.end(remover, rng.choice([grant, grant.person]))
        if rng.random() < 0.75:
            self.confirm(friend, victim.id)
        else:
            role = "keeper" if victim.keys.is_keeper else "member"
            self.tickets.append((role, friend.group.invite(role, 1, friend.wall_ms() + DAY_MS)[1]))
            friend.note()
            self.take_ticket(victim)
        self.talk(friend, victim, rng.choice([2, 3, 8]))
        self.talk(remover, rng.choice([friend, victim]))
        net.done["disagreements"] += 1

    def talk(self, first: Node, second: Node, turns: int = 6) -> None:
        self.net.connect(first, second)
        for _ in range(turns):
            self.net.turn()

    def wrong(self, victim: Node, admin: Node) -> bool:
        """A demoted admin ends a person or each of its devices. Return whether it was an admin."""
        rng, owner = self.rng, self.founder
        if not (owner.group.can_write and admin.group.can_write):
            return False
        known, target = owner.group.roster.active.get(admin.id), admin.group.roster.active.get(victim.id)
        if not (known and target and (office := owner.group.roster.office_of(known.person))):
            return False
        self.end(owner, office)
        devices = [one for one in admin.group.roster.active.values() if one.person is target.person]
        for one in rng.choice([devices, [target.person]]):
            if admin.group.can_write and one.id in admin.log.grants:  # It may have crashed.
                self.end(admin, admin.log.grants[one.id])
        self.talk(owner, admin)
        return True

    def steal(self, member: Node, victim: Node) -> None:
        """Another device asks by an invitation that the log has sent to the victim."""
        keyring = Keyring(member.log, victim.key)
        keyring.update()
        for via, seed in list(keyring.tickets.items())[:1]:
            if len(self.net.nodes) < MAX_NODES:
                self.net.connect(Node(self.net, self.keys_for(self.net.model.admits(via.id), seed)), member)

    def decide(self, node: Node) -> None:
        node = self.admin(node)
        if node.group.can_write and (doubts := node.group.in_doubt()):
            doubt = self.rng.choice(doubts)
            if self.rng.random() < 0.7:
                self.confirm(node, doubt.devices[0])
                self.answer(node)
            elif not node.group.refuse_claims(doubt.devices[0]):
                grant = node.group.doubts.grants[doubt.devices[0]]
                self.end(node, grant if doubt.device_only else grant.person)

    def end_other(self, node: Node) -> None:
        node = self.admin(node)
        grants = [one for one in node.log.grants.values() if one.kind in ("office", "invitation", "link")]
        if node.group.can_write and grants:
            self.end(node, self.rng.choice(grants))

    def leave(self, node: Node) -> None:
        if (own := node.group.own) and node is not self.founder:
            self.end(node, self.rng.choice([own, own.person]))

    def end(self, node: Node, target) -> None:
        is_removal = target.kind == "person" and target is not node.group.own.person
        is_other_device = target.kind == "device" and target is not node.group.own
        node.group.end([target])
        node.note()
        if is_other_device:
            self.judge.links(node, target.person.id)
        rights = [self.net.model.rights[one] for one in node.view.live if is_removal]
        require(
            not any(one.terms and one.terms.uses > 1 for one in rights if one.kind == "invitation"),
            9,
            "an invitation that a removed person may know stays open",
        )
        self.answer(node)
        self.net.done["ends"] += 1

    def retract(self, node: Node) -> None:
        if node.group.can_write and (held := [one for one in node.store if one.envelope.seq]):
            one = self.rng.choice(held)
            node.group.retract(
                Retract(one.grant, one.envelope.ts_ms, one.envelope.session, one.envelope.seq, bytes(32))
            )
            self.answer(node)

    def answer(self, node: Node) -> None:
        """A call is answered after its records are saved, but the device may crash before."""
        node.note()
        if self.rng.random() < 0.7:
            node.save()
        elif self.rng.random() < 0.3 and self.net.now > 1:
            node.drive(is_calm=False)
            self.crash(node)

    def crash(self, node: Node) -> None:
        self.net.done["lost records"] += len(node.log.entries) - len(node.disk)
        node.start()

    def back_up(self, node: Node) -> None:
        if node.backup is None:
            node.backup = node.keys, list(node.disk), dict(node.store)
        else:
            (node.keys, node.disk, node.store), node.backup = node.backup, None
            node.once = dict(node.store)
            node.start()
            self.net.done["restores"] += 1

    def set_clock(self, node: Node) -> None:
        node.skew_ms = self.rng.choice(SKEWS_MS)
        node.start()

    def split(self, _: Node) -> None:
        rng, net = self.rng, self.net
        side = rng.sample(net.nodes, rng.randint(1, len(net.nodes) // 2))
        for node in side:
            for peer in [one for one in node.peers if one not in side]:
                net.disconnect(node, peer)
            net.connect(node, side[0])

    def thin_out(self, _: Node) -> None:
        """Only two or three devices stay online."""
        net = self.net
        for node in net.nodes:
            for peer in list(node.peers):
                net.disconnect(node, peer)
        first, *others = self.rng.sample(net.nodes, self.rng.choice([2, 3]))
        for node in others:
            net.connect(first, node)

    def meet(self, node: Node) -> None:
        self.net.connect(node, self.rng.choice(self.net.nodes))

    def recruit(self, node: Node) -> None:
        if node.keys.person != self.founder.keys.person and len(self.net.honest) > 2:
            self.liars.recruit(node)

    def lie(self, node: Node) -> None:
        if not self.liars.all or self.rng.random() < 0.1:
            self.recruit(node)
        if self.liars.all:
            self.liars.act()


def run(seed: int) -> Counter[str]:
    """Play one seed, and return what has happened in it. Raises Violation."""
    with patch.multiple(core_log, MEMBER_BYTES=QUOTA_BYTES, RESERVE_BYTES=QUOTA_BYTES // 10):
        one = Run(seed)
        one.play()
    return one.net.done + Counter(records=len(one.net.model.records))


def notice(rule: str, seeds) -> tuple[int, Violation] | None:
    """Return the first of these seeds that fails while a rule is broken, and how."""
    with broken(rule):
        for seed in seeds:
            try:
                run(seed)
            except Violation as violation:
                return seed, violation
    return None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--step", type=int, default=1, help="10, with --first 8: only groups that promote")
    parser.add_argument("--break", dest="rules", nargs="*", choices=list(BREAKS), help="break rules in turn")
    arguments, done, failed, started = parser.parse_args(), Counter(), [], time.process_time()
    seeds = range(arguments.first, arguments.first + arguments.seeds * arguments.step, arguments.step)
    if arguments.rules is not None:
        for rule in arguments.rules or BREAKS:
            found = notice(rule, seeds)
            print(f"{rule}: " + ("seed {}, {}".format(*found) if found else "NOT NOTICED"), flush=True)
            failed += [] if found else [rule]
        return int(bool(failed))
    for seed in seeds:
        try:
            done += run(seed)
        except Exception:
            print(f"seed {seed}: {traceback.format_exc(limit=-2)}", flush=True)
            failed.append(seed)
    counts = ", ".join(f"{count} {name}" for name, count in sorted(done.items()))
    print(
        f"{len(seeds)} seeds in {time.process_time() - started:.0f} s of CPU time: {counts}; failed: {failed}"
    )
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
