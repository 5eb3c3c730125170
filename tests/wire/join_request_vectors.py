"""`python -m wire.join_request_vectors` prints tests/vectors/join_requests.json."""

import json

from kits.door_kit import applicant_at, application_of
from kits.group_kit import founded
from kukuri_sidecar.wire import group_log as wire


def vectors():
    owner = founded()
    one = application_of(applicant_at(owner, "grüß dich"))
    frames = {
        "hello": wire.Hello(True, (), (), (), b"", one),
        "again": wire.Hello(False, (), (), (), again=True),
        "knock": wire.Knock(wire.Request(bytes(32), one.request.device, b"", b""), None, one),
        **{reason: wire.Refusal(reason, one.request.key) for reason in ("held", "busy", "declined")},
    }
    return {
        "group_id": owner.log.group_id.hex(),
        "first_secret": owner.keyring.secrets[owner.log.group_id].hex(),
        "salt": owner.rulings.doors[one.door][1].hex(),
        "greeting": "grüß dich",
        "frames": {name: wire.encode_frame(frame).hex() for name, frame in frames.items()},
    }


if __name__ == "__main__":
    print(json.dumps(vectors(), indent=1))
