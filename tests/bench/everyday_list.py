"""The rows of the table that everyday_calls.py prints, in the order in which they run."""

from __future__ import annotations

from dataclasses import dataclass

TURNS = 3


@dataclass(frozen=True)
class Case:
    """``work`` says how much more there is to do at ten times the size. Slow cases take fewer ``turns``."""

    title: str
    size: int
    repeats: tuple[int, int]
    work: int
    turns: int = TURNS


CASES = {
    "ping": Case('`call("ping")` beside {} rooms', 1, (100, 100), 1),
    "send": Case("`send` of {} records", 30, (40, 20), 10),
    "send_beside": Case("`send` beside {} waiting rooms", 5, (40, 40), 1),
    "send_checked": Case("`send` of {} records with a schema, alone", 30, (20, 10), 10),
    "sends_in_turn": Case("{} sends, one after another", 20, (2, 1), 10),
    "sends": Case("{} sends at once", 20, (2, 1), 10),
    "sends_alone": Case("{} sends at once, alone", 20, (2, 1), 10),
    "send_private": Case("`sendPrivate` of {} records", 30, (20, 10), 10),
    "send_to": Case("`send` of {} records to one member", 30, (20, 10), 10),
    "edit": Case("`edit` among {} messages", 20, (10, 10), 1),
    "react": Case("`react` and undo among {} messages", 20, (5, 5), 1),
    "retract": Case("`send` and `retract` among {} messages", 20, (5, 5), 1),
    "hear": Case("Hearing {} messages", 20, (2, 1), 10),
    "feed": Case("{} messages through `subscribe`", 20, (2, 1), 10, turns=2),
    "notifications": Case("{} notifications", 10, (2, 1), 10),
    "past": Case("A loop over {} stored messages", 30, (5, 1), 10),
    "history": Case("`history` of {} messages", 6, (30, 15), 10),
    "folded": Case("A folded page of {} edited messages", 6, (20, 5), 10),
    "search": Case("A folded search among {} messages", 100, (5, 2), 10),
    "channels": Case("`count` by {} channels of ten messages", 5, (20, 5), 10),
    "unread": Case("`unread` among {} messages", 20, (40, 40), 1),
    "mark": Case("`markRead` among {} messages", 20, (10, 10), 1),
    "request": Case("`request` of {} records", 30, (40, 20), 10),
    "put": Case("`state.set` of {} records", 30, (30, 15), 10),
    "set_beside": Case("`state.set` beside {} watches", 5, (30, 30), 1),
    "sets": Case("{} calls of `state.set` at once", 20, (2, 1), 10),
    "set_many": Case("`state.setMany` of {} keys", 20, (10, 4), 10),
    "get": Case("`state.get` of {} records", 30, (60, 30), 10),
    "keys": Case("`state.list` of {} keys", 50, (20, 5), 10),
    "watch": Case("One change among {} watched keys", 100, (20, 10), 10),
    "add": Case("`add` of {} kB", 50, (10, 4), 10),
    "share_private": Case("`sharePrivate` of {} kB", 50, (4, 2), 10),
    "fetch": Case("`fetch` of {} kB that are here", 50, (20, 8), 10),
    "stream": Case("`forward`, an echo of {} kB, and `close`", 100, (3, 1), 10),
    "receipts": Case("`synced` with {} unsent files", 5, (60, 30), 10),
    "preview": Case("`previewLeave` with {} unsent files", 5, (40, 20), 10),
    "leave": Case("`join` and `leave` beside {} rooms", 5, (2, 2), 1),
    "password": Case("`join` by password and `leave` beside {} rooms", 1, (1, 1), 1, turns=2),
    "provider": Case("A provider's answer beside {} rooms", 1, (20, 20), 1),
    "refuse": Case("`refuse` and undo beside {} rooms", 5, (10, 10), 1),
    "create": Case("`create` and `leave` beside {} rooms", 2, (2, 2), 1),
    "invitations": Case("`invitations` with {} open ones", 5, (30, 15), 10),
    "invite": Case("`invite` beside {} open ones", 5, (4, 4), 1),
    "hide": Case("Hiding and showing {} messages", 20, (1, 1), 10),
    "expiry": Case("`setExpiry` and undo with {} messages", 20, (2, 2), 1),
    "backup": Case("`backup` with {} more messages", 100, (1, 1), 10),
    "backup_command": Case("A start, and `backup` of {} messages", 100, (1, 1), 10, turns=1),
    "restore": Case("A start, and `restore` of {} messages", 100, (1, 1), 10, turns=1),
    "transfer": Case("Two starts, and `send` and `receive` of {} MB", 1, (1, 1), 10, turns=1),
    "account": Case("`account.get` with {} more groups", 2, (20, 10), 10),
    "link": Case("`account.unlock`, `link` and `lock` with {} more groups", 2, (1, 1), 10),
    "settings": Case("`account.settings.set` of {} records", 30, (20, 10), 10),
    "messages_store": Case("One more in a `messagesStore` of {}", 50, (10, 10), 10),
    "unread_store": Case("One more in an `unreadStore` of {}", 20, (3, 3), 1),
    "entries_store": Case("One change in an `entriesStore` of {}", 100, (20, 10), 10),
    "table": Case("Loading {} rows into TinyBase", 50, (3, 1), 10),
    "cell": Case("One cell among {} rows of TinyBase", 50, (20, 20), 1),
    "people": Case("Listing {} other members", 2, (30, 20), 10),
    "export_key": Case("`exportKey` among {} members", 2, (10, 10), 10),
    "diagnose": Case("`diagnose` among {} members", 2, (3, 3), 10),
    "send_members": Case("`send` to {} members", 2, (10, 10), 10),
    "set_me": Case("`setMe` among {} members", 2, (10, 10), 10),
    "presence": Case("Hearing the `setMe` of {} members", 2, (1, 1), 10),
    "set_name": Case("`setName` among {} members", 2, (5, 5), 10),
    "role": Case("`setRole` and undo among {} members", 2, (1, 1), 10),
    "owner": Case("Making a further owner and undo among {} members", 2, (1, 1), 10),
    "signal": Case("`signal` to {} listeners", 2, (30, 20), 10),
    "signals": Case("Hearing a signal of each of {} members", 2, (2, 1), 10),
    "read_only": Case("`setReadOnly` and undo among {} members", 2, (1, 1), 10),
    "admit": Case("Letting one in and `remove` among {} members", 2, (1, 1), 10),
    "offline": Case("`setOffline` and back beside {} rooms", 2, (1, 1), 10),
    "approve": Case("`approve` and the entry, beside {} other requests", 1, (1, 1), 10, turns=2),
    "keeper": Case("An invited keeper takes {} messages", 20, (1, 1), 10, turns=1),
    "link_room": Case("A device that `link` has added takes {} messages", 20, (1, 1), 10, turns=1),
    "move": Case("A device links; `account.fetch` of {} files; `previewFinishMove`", 1, (1, 1), 10, turns=1),
}
