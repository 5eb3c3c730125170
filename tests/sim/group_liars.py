"""What lying members, keepers and removed devices sign and send. They know every record that was ever sent.

No liar hands a secret that it was given to another device: nothing can prevent that.
"""

from __future__ import annotations

from contextlib import suppress

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.group import keyring
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.envelope import FLAG_GROUP, FLAG_SEALED, parse_envelope, seal
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.keys import SecretKey, encrypt, seal_boxes
from sim.group_model import View
from sim.group_net import Message, Net, Node

MAX_PUPPETS = 3
FOR_EVER_MS = (1 << 48) - 1
FLOOD = 12, 20_000  # records, and the bytes of each


class Liars:
    def __init__(self, net: Net) -> None:
        self.net, self.rng, self.model = net, net.rng, net.model
        self.seeds: list[bytes] = []  # of the invitations that they know
        self.secrets: dict[Node, list[bytes]] = {}  # of the epochs that each has made up
        self.puppets = 0
        self.promotes = False

    @property
    def all(self) -> list[Node]:
        return [one for one in self.net.nodes if one.lies]

    def recruit(self, node: Node) -> None:
        node.lies = True
        self.seeds += filter(None, [node.keys.ticket])

    def act(self, liar: Node | None = None) -> None:
        """The best victim has not heard that the liar is out."""
        rng, honest = self.rng, self.net.honest
        liar = liar or rng.choice(self.all)
        trusting = [one for one in honest if liar.id in one.view.active and rng.random() < 0.8]
        rng.choices([self.sign, self.speak, self.disturb], [6, 2, 2])[0](liar, rng.choice(trusting or honest))

    def haunt(self, removed: Node, remover: Node) -> None:
        """A removed device comes back under a fresh id, through a liar who is in."""
        if any(one.id in remover.view.active for one in self.all):
            self.sign(removed, remover, self._admit)
        for _ in range(2):
            self.act(removed)

    def disturb(self, liar: Node, victim: Node) -> None:
        """Withhold, replay, or refuse without a reason."""
        rng = self.rng
        self.net.connect(liar, victim)
        liar.drive(is_calm=True)
        frames, public = liar.peers[victim], list(self.net.public)
        if frames and rng.random() < 0.5:
            frames.remove(rng.choice(frames))
        replayed = wire.Records(tuple(rng.sample(public, min(3, len(public)))), rng.random() < 0.5)
        refusals = [wire.Refusal("expired", one.key) for one in victim.group.requests()[:1]]
        frames.append(wire.encode_frame(rng.choice([replayed, *refusals, wire.Hello(True, (), (), ())])))

    def speak(self, liar: Node, victim: Node) -> None:
        """Hand a message with any date and number to a device that listens to some liar."""
        carrier = next((one for one in self.all if victim.exchange.is_open(one.id)), None)
        if carrier and (message := self.message(liar, is_fresh=self.rng.random() < 0.7)):
            victim.take(carrier, message)

    def message(self, liar: Node, *, is_fresh: bool) -> Message | None:
        rng, grants = self.rng, self._grants(liar, "device", "keeper")
        if not grants:
            return None
        grant, known = rng.choice(grants), liar.group.keyring
        epoch = rng.choice(list(known.secrets or known.epochs.values()) or [bytes(32)])
        person = self.model.rights[self.model.rights[grant].person].key
        head, nonce = person + grant[:8] + epoch[:16], rng.randbytes(24)
        key = keyring.derive(known.secrets.get(epoch, b""), b"read")
        payload = head + nonce + encrypt(key, nonce, b"a lie", liar.keys.topic_id + liar.id + head)
        session, seq = rng.choice([(liar.session, 1_000 + len(self.net.messages) if is_fresh else 1), (0, 0)])
        numbers = {"ts_ms": rng.choice([1, liar.wall_ms(), FOR_EVER_MS]), "session": session, "seq": seq}
        content = seal(liar.key, liar.keys.topic_id, payload, flags=FLAG_SEALED | FLAG_GROUP, **numbers)
        self.net.messages.append(Message(parse_envelope(content), grant, None))
        return self.net.messages[-1]

    def sign(self, liar: Node, victim: Node, maker=None) -> None:
        """Make a record in a past of the liar's choice, mostly one in which it is still in."""
        rng, model = self.rng, self.model
        if not (grants := self._grants(liar, "device", "keeper") * 3 + self._grants(liar, "person")):
            return
        by = rng.choice(grants)
        public = [name for name in map(wire.record_id, self.net.public) if name in model.valid]
        present = [one.id for one in victim.log.entries[: len(victim.disk)]][-3:]
        present += [name for name, made in model.makes.items() if by in made and name not in present][:1]
        for attempt in range(8):
            is_present = attempt == 0 and rng.random() < 0.7
            parents = tuple(present) if is_present else (rng.choice(public),)
            past = model.view(frozenset().union(*(model.past[one] for one in parents)))
            if by in past.live or rng.random() < 0.05:
                break
        offices = past.offices(model.rights[by].person)
        office = offices[0] if offices else model.owner if rng.random() < 0.03 else b""
        key = liar.key if model.rights[by].kind != "person" else SecretKey(liar.keys.person)
        makers = [self._invite, self._admit, self._end, self._epoch, self._copy, self._other, self._flood]
        maker = maker or rng.choices([*makers, self._box], [2, 4, 3, 4, 3, 3, 0.7, 2])[0]
        name, count = None, len(self.net.nodes)
        for body, is_forged in maker(liar, by, parents, past):
            is_other = rng.random() < 0.03 and victim.id in past.active
            signer = (past.active[victim.id], b"") if is_other else (by, office)
            content = wire.encode_record(wire.Record(parents, *signer, body).signed(liar.keys.topic_id, key))
            name = model.add(content, is_forged=is_forged or is_other)
            self.net.public[content] = None
            self.net.done["forged records"] += 1
            parents = (name,)
        if name:
            trusted = [one for one in self.all if one.id in victim.view.active and rng.random() < 0.8]
            self._plant(rng.choice(trusted or [liar, *self.all]), victim, name)
        for puppet in self.net.nodes[count:]:
            self.sign(puppet, victim, self._epoch)
        if rng.random() < 0.5:
            self.net.turn()
            victim.do_chores()
            if victim.group.can_write:
                victim.write()

    def _plant(self, carrier: Node, victim: Node, name: bytes) -> None:
        model, net = self.model, self.net
        contents = [content for one, content in model.contents.items() if one in model.past[name]]
        net.public |= dict.fromkeys(contents)
        net.connect(carrier, victim)
        carrier.drive(is_calm=True)
        fresh = [one for one in contents if wire.record_id(one) not in victim.log.by_id]
        carrier.peers[victim] += [wire.encode_frame(wire.Records((one,), one is fresh[-1])) for one in fresh]
        with suppress(DecodeError):
            for content in contents if self.rng.random() < 0.5 else ():
                carrier.log.add(content)
        carrier.note()

    def _grants(self, liar: Node, *kinds: str) -> list[bytes]:
        keys = (liar.id, liar.person_id)
        return [name for name, one in self.model.rights.items() if one.key in keys and one.kind in kinds]

    # --- each yields bodies, and whether a signature within is false ----------------------------------------

    def _invite(self, liar, by, parents, past: View):
        rng, rights = self.rng, self.model.rights
        key, role = SecretKey(rng.randbytes(32)), "device" if rights[by].kind == "person" else "member"
        others = [one.terms for one in rights.values() if one.terms]
        if others and rng.random() < 0.3:
            other = rng.choice(others)
            copy = wire.Invite(other.key, role, 9, FOR_EVER_MS, other.proof)
            yield copy, copy.key != key.endpoint_id and not self._has_invited(by, copy.key)
        else:
            self.seeds.append(key.seed)
            yield (
                wire.Invite(bytes(key.endpoint_id), role, 9, FOR_EVER_MS).signed(liar.keys.topic_id, by, key),
                False,
            )

    def _has_invited(self, by: bytes, key: bytes) -> bool:
        model = self.model
        return any(
            one.terms and one.key == key and model.records[name].by == by
            for name, one in model.rights.items()
        )

    def _admit(self, liar, by, parents, past: View):
        """Let a fresh endpoint id in, whatever the invitation's limits."""
        rng, rights = self.rng, self.model.rights
        seeds = {bytes(SecretKey(seed).endpoint_id): seed for seed in self.seeds}
        vias = [one for one in past.made if rights[one].key in seeds and rights[one].terms]
        if vias and self.puppets < MAX_PUPPETS:
            via, self.puppets = rng.choice(vias), self.puppets + 1
            role = self.model.admits(via)
            person = rng.randbytes(32) if role == "member" else b""
            keys = GroupKeys(
                liar.keys.secret, is_keeper=role == "keeper", ticket=seeds[rights[via].key], person=person
            )
            puppet = Node(self.net, keys)
            puppet.lies = True
            yield wire.Admit(via, puppet.group.requests()[-1]), False
        elif vias := [one for one in past.made if rights[one].kind == "person"]:
            via = rng.choice(vias)
            request = wire.Request(rights[via].key, bytes(liar.id), b"", b"stolen")
            yield wire.Admit(via, request.signed(liar.keys.topic_id, liar.key, liar.key)), True

    def _end(self, liar, by, parents, past: View):
        target = self.rng.choice([by, self.rng.choice(list(past.made)), self.rng.choice(list(past.made))])
        generous = tuple(
            wire.Marks(one, FOR_EVER_MS, 0, b"", FOR_EVER_MS, None) for one in self._grants(liar, "device")
        )
        yield wire.End((target,), self.rng.choice([generous, ()]), True), False

    def _epoch(self, liar, by, parents, past: View):
        """Leave devices out, give them another secret, or claim to hold the earlier epochs."""
        rng, secret = self.rng, self.rng.randbytes(32)
        self.secrets.setdefault(liar, []).append(secret)
        readers = [key for key, one in past.active.items() if self.model.rights[one].kind == "device"]
        one_time_key, fault = rng.randbytes(32), rng.choice([0, 0, 0.3])
        sender, good = seal_boxes(secret, [one for one in readers if rng.random() < 0.9], one_time_key)
        bad = seal_boxes(bytes(32), [one for one in good if rng.random() < fault], one_time_key)[1]
        self.net.done["bad boxes"] += len(bad)
        boxes = b"".join(device[: wire.PREFIX_BYTES] + box for device, box in (good | bad).items())
        earlier = tuple(
            name for name, one in past.records.items() if isinstance(one.body, wire.Create | wire.Epoch)
        )
        yield (
            wire.Epoch(keyring.commitment(secret, parents), sender, boxes, earlier, rng.randbytes(48)),
            False,
        )

    def _copy(self, liar, by, parents, past: View):
        """Repeat a later epoch, in the hope that a device that can open it shares it."""
        model, honest = self.model, [one.id for one in self.net.honest]
        for name in (name for name in map(wire.record_id, reversed(self.net.public)) if name in model.valid):
            record = model.records[name]
            if isinstance(record.body, wire.Epoch) and model.rights[record.by].key in honest:
                yield record.body, False
                return

    def _other(self, liar, by, parents, past: View):
        rng, records = self.rng, past.records
        admissions = tuple(name for name, one in records.items() if isinstance(one.body, wire.Admit))
        epoch = [name for name, one in records.items() if isinstance(one.body, wire.Create | wire.Epoch)][-1]
        boxes = b"".join(one.id[: wire.PREFIX_BYTES] + rng.randbytes(48) for one in self.net.nodes)
        body = rng.choice(
            [
                wire.Confirm(admissions),
                wire.Confirm((liar.keys.topic_id, *admissions)),
                wire.Appoint(self.model.rights[by].person),
                wire.Retract(rng.choice(list(past.made)), 1, 1, 1, bytes(32)),
                wire.Share(epoch, rng.randbytes(32), boxes),
            ]
        )
        if self.promotes and rng.random() < 0.4:
            body = wire.Promote(rng.choice([self.model.rights[by].person, *past.made]))
        self.net.done["bad boxes"] += isinstance(body, wire.Share)
        yield body, False

    def _box(self, liar, by, parents, past: View):
        """Pretend that another's invitation was sent through the log, with its true seed if that is known."""
        rights = self.model.rights
        vias = [
            one for one in past.made if rights[one].terms and past.records[one].by not in rights[by].under
        ]
        seeds = {bytes(SecretKey(seed).endpoint_id): seed for seed in self.seeds}
        for via in vias[-2:]:
            seed = seeds.get(rights[via].key, bytes(32))
            yield keyring.boxed_ticket(via, seed, [one.id for one in self.net.nodes], self.rng), False

    def _flood(self, liar, by, parents, past: View):
        self.net.done["floods"] += 1
        for _ in range(FLOOD[0]):
            yield wire.Share(bytes(32), bytes(32), self.rng.randbytes(FLOOD[1])), False
