"""`python -m wire.group_vectors` prints tests/vectors/groups.json."""

import json
from unittest.mock import patch

from kits.group_kit import NOW_MS, admitted, contents, founded, invited, level, message
from kukuri_sidecar.node.topics.invitation import GroupInvitation, encode_invitation
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.wire import group_log as wire


def vectors():
    owner = founded()
    member, gone = admitted(owner), admitted(owner)
    newcomer = invited(owner)
    level(owner, member)
    request = newcomer.requests()[-1]
    member.admit(member.judge(request)[0], request)
    level(owner, member)
    owner.do_chores()
    owner.appoint(owner.log.grants[member.own.person.id])
    marks = wire.Marks(gone.own.id, 0, NOW_MS, (7).to_bytes(4) + (2).to_bytes(4), 0, b"")
    with patch("kukuri_sidecar.proto.group.group.open_marks", lambda _: marks):  # as 0.2.0 wrote them
        owner.end(owner.find(gone.own.person.key))
    owner.retract(wire.Retract(gone.own.id, NOW_MS, 7, 2, bytes(range(32))))
    level(owner, member)
    envelope = message(member, b"hello")
    owner.promote(owner.log.grants[member.own.person.id])
    frames = [
        wire.Hello(True, (owner.log.group_id,), (), (request,)),
        wire.Records((contents(owner)[0],), True),
        wire.Knock(request),
        wire.Refusal("used", request.key),
    ]
    invitation = GroupInvitation(
        2, "private", newcomer.keys.secret, "family", "member", newcomer.keys.ticket, NOW_MS, None, []
    )
    return {
        "group_id": owner.log.group_id.hex(),
        "records": [
            {"kind": type(one.record.body).__name__, "id": one.id.hex(), "bytes": content.hex()}
            for one, content in zip(owner.log.entries, contents(owner), strict=True)
        ],
        "active": {key.hex(): grant.id.hex() for key, grant in owner.roster.active.items()},
        "reader_seed": member.device.seed.hex(),
        "secrets": {name.hex(): secret.hex() for name, secret in member.keyring.secrets.items()},
        "message": {"text": "hello", "envelope": (envelope.signed + envelope.signature).hex()},
        "tag": {"name": "title", "tag": GroupAccess(member).tag(b"title").hex()},
        "frames": [wire.encode_frame(one).hex() for one in frames],
        "invitation": encode_invitation(invitation),
    }


if __name__ == "__main__":
    print(json.dumps(vectors(), indent=1))
