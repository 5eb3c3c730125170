"""An encrypted shopping list that all its users share. The arguments are added to it."""

import sys
from contextlib import suppress

from kukuri_client import Kukuri

with suppress(KeyboardInterrupt), Kukuri.open("__APP__", ephemeral=True) as node:
    password = "__PASSWORD__"
    room = node.join("food", password=password, state=True)

    for item in sys.argv[1:]:
        room.state.set(item, {"done": False})
    for items in room.state.watch():
        print([entry.key for entry in items], flush=True)
