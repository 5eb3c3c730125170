"""An encrypted shopping list that all its users share. The arguments are added to it."""

import os
import sys
from contextlib import suppress

from kukuri_client import Kukuri

person = os.environ.get("PERSON", "me")  # Each person has a profile, which stores the list.

with suppress(KeyboardInterrupt), Kukuri.open(f"__APP__-{person}") as node:
    password = "__PASSWORD__"
    room = node.join("food", password=password, state=True)

    for item in sys.argv[1:]:
        room.state.set(item, {"done": False})
    for items in room.state.watch():
        print([entry.key for entry in items], flush=True)
