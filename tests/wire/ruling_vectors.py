"""`python -m wire.ruling_vectors` prints tests/vectors/rulings.json."""

import json

from kits.group_kit import contents
from kits.ruling_kit import with_every_ruling
from kukuri_sidecar.wire.rulings import RULING


def vectors():
    owner = with_every_ruling()
    return {
        "ruling": RULING.hex(),
        "group_id": owner.log.group_id.hex(),
        "records": [one.hex() for one in contents(owner)],
        "hidden": [one.hex() for one in owner.rulings.hidden],
    }


if __name__ == "__main__":
    print(json.dumps(vectors(), indent=1))
