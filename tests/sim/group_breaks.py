"""Each rule of groups, broken by one change to the source of the core. The simulation must notice each."""

from __future__ import annotations

import inspect
import sys
import textwrap
from unittest.mock import patch

from kukuri_sidecar.proto.group import keyring, strangers
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.doubts import Doubts
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.keyring import Keyring
from kukuri_sidecar.proto.group.log import Log
from kukuri_sidecar.proto.group.roster import Roster

# The owner of a function, its name, a part of its source, and what replaces that.
BREAKS = {
    "cuts": (Roster, "_does_count", "self._were_in_force(entry.chain, entry)", "True"),
    "cut-invitations": (Roster, "_does_count", " and self._were_in_force(via.chain, entry)", ""),
    "ends-stay": (
        Roster,
        "is_active",
        "not grant.is_ended",
        "not any(map(self.counted.__contains__, grant.ends))",
    ),
    "no-order": (Roster, "_count_records", "len(rest) == len(waiting)", "True"),
    "only-downwards": (Log, "may_end", " and not is_admins", ""),
    "earlier-owners": (Log, "may_end", " and target.made[0].sees(signer.made[0])", ""),
    "resigned-owners": (Log, "add", "and self.has_resigned(signer)", "and False"),
    "admins-invite": (Log, "_is_authorised", '"device" else is_admin', '"device" else is_device'),
    "signatures": (Log, "_is_authentic", "record.is_signed_by(group_id, signer.key)", "True"),
    "proof-of-invitation": (Log, "_is_authentic", "isinstance(body, Invite)", "False"),
    "proof-of-request": (Log, "_is_authentic", "isinstance(body, Admit)", "False"),
    "quota": (Log, "add", "if is_own and not", "if False and not"),
    "epoch-after-ends": (Roster, "_usable_epochs", " and all(map(epoch.sees, ends))", ""),
    "epoch-counts": (Roster, "_usable_epochs", "epoch in self.counted and ", ""),
    "epoch-bound-to-past": (keyring, "commitment", ' + b"".join(parents)', ""),
    "epochs-cease": (Group, "_usable_epoch", "if usable else", "if len(self.roster.usable) > 98 else"),
    "no-box-for-keepers": (Group, "_readers", ' if grant.kind == "device"', ""),
    "missing-boxes": (Group, "do_chores", "self._share(self._missing_boxes())", "pass"),
    "bad-boxes": (Exchange, "_answer", "if fresh and", "if False and"),
    "chain": (
        Keyring,
        "learn",
        "if holder:",
        "self.holders |= dict.fromkeys(getattr(body, 'earlier', ()), name)\n        if holder:",
    ),
    "nothing-erased": (
        GroupAccess,
        "objection",
        "== _NO_EPOCH",
        "== _NO_EPOCH or (grant and grant.is_ended)",
    ),
    "doubts-listed": (Doubts, "_is_in_doubt", "return True", "return False"),
    "decisions": (Roster, "_does_count", "entry.id in self.decisions", "False"),
    "recalls": (Group, "confirm", "not doubt.device_only and not all", "False and not all"),
    "strangers-listed": (strangers, "_note_doubt", "grant is None", "True"),
    "recalls-only-named": (Group, "confirm", " if not (one.is_ended or self.roster.counts(one.person))", ""),
    "recalls-linked": (Group, "do_chores", "self._unlinked()", "()"),
    "refusals": (Doubts, "_is_in_doubt", "roster.is_out_for_good(grant) or ", ""),
    "sent-by-maker": (Log, "_apply", "via.above[0] in signer.chain", "True"),
    "sent-for-recalled": (Group, "judge", "via in self.log.sent and", "False and"),
    "strangers-only-admit": (strangers, "_note_doubt", "= only_admits and ", "= "),
    "epoch-after-doubts": (Roster, "_usable_epochs", "ends += self._cuts_behind", "self._cuts_behind"),
    "humans-decide": (Group, "do_chores", "tuple(admissions)", "(self.log.group_id, *admissions)"),
    "expiry": (Group, "obstacle", "self.wall_ms() > terms.expires_ms", "False"),
    "uses": (Group, "obstacle", ">= terms.uses", "> terms.uses"),
    "older-invitations": (Group, "judge", "if asking.predates_removal(via, grants) or", "if False and"),
    "missed-removals": (Roster, "_does_count", "self.is_overtaken(entry)", "False"),
    "referrals": (Exchange, "_has_referral", "return is_level", "return False"),
    "known-links": (Group, "end", 'in (None, "expired")', "in ()"),
    "known-invitations": (Group, "_known_invitations", "terms.uses > 1 or ", ""),
    "strangers-tried": (Exchange, "_try", "examine(group, peer, session.offered)", "True"),
    "strangers-heard": (Exchange, "_try", "examine(group, peer, session.offered)", "False"),
    "log-for-members": (Exchange, "_due", "if peer not in group.roster.active", "if False"),
    "log-first": (Exchange, "poll", "if session.is_heard and not (is_owed or session.offered):", "if True:"),
    "knocks": (Exchange, "_knock_for", "self.knocks and", "False and"),
    "saved-first": (Exchange, "_due", "(1 << saved) - 1", "(1 << len(log.entries)) - 1"),
}


def broken(rule: str):
    """Return a context in which the core lacks a rule."""
    owner, name, old, new = BREAKS[rule]
    function = getattr(owner, name)
    source, module, made = textwrap.dedent(inspect.getsource(function)), sys.modules[function.__module__], {}
    assert source.count(old) == 1, f"{name} has changed: mend the break {rule!r}"
    exec(source.replace(old, new), vars(module), made)  # noqa: S102  # our own source
    return patch.object(owner, name, made[name])
