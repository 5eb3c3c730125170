"""The params that choose among a topic's messages, and the `index` that makes that fast."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from kukuri_sidecar.common_types import Params
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.rpc.methods.values import invalid

if TYPE_CHECKING:
    from kukuri_sidecar.node.history.matching import Filter

# Ours. They bound what a cursor holds, and what one message costs it.
MAX_FIELDS, MAX_VALUES, MAX_FIELD_CHARS, MAX_SEARCH_CHARS = 16, 256, 256, 1_024
MAX_INDEXED_FIELDS = 8

FieldName = Annotated[str, Meta(max_length=MAX_FIELD_CHARS)]
Value = str | bool | int | float | None
IndexParam = Annotated[
    Annotated[list[FieldName], Meta(max_length=MAX_INDEXED_FIELDS)] | None,
    Meta(
        description="Top-level fields of JSON messages by which `where` is to be fast. An index changes no "
        "result, stays on this node and is remembered with the topic. []: delete it. null: keep the setting."
    ),
]


class FilterParams(Params, kw_only=True):
    """A message must pass all of these."""

    where: Annotated[
        Annotated[
            dict[str, Value | Annotated[list[Value], Meta(max_length=MAX_VALUES)]],
            Meta(max_length=MAX_FIELDS),
        ]
        | None,
        Meta(
            description="Only messages whose top-level JSON fields have these values. A list means any of "
            "its values, and the value null means that the field is absent or null."
        ),
    ] = None
    search: Annotated[
        Annotated[str, Meta(max_length=MAX_SEARCH_CHARS)] | None,
        Meta(description="Only messages whose strings contain all these words, in any case or width."),
    ] = None
    search_fields: Annotated[
        Annotated[list[FieldName], Meta(max_length=MAX_FIELDS)] | None,
        Meta(description="The top-level fields in which `search` looks; null: the whole message."),
    ] = None
    with_person: Annotated[
        Annotated[str, Meta(max_length=256)] | bool | None,
        Meta(
            description="Only the private messages between this node's person and that one; true: with "
            "anybody. Without it, no private message is included."
        ),
    ] = None

    def wanted(self) -> Filter:
        """Return the filter. Raises InvalidParams."""
        from kukuri_sidecar.node.history.matching import Filter, fold, term_of

        person = self.with_person
        return Filter(
            {
                name: frozenset(map(term_of, values if isinstance(values, list) else [values]))
                for name, values in (self.where or {}).items()
            },
            tuple(dict.fromkeys(fold(self.search or "").split())),
            None if self.search_fields is None else tuple(self.search_fields),
            read_id(person, "with_person") if isinstance(person, str) else bool(person),
        )


def read_id(text: str, path: str) -> bytes:
    """Return the id of a message, a person or an author. Raises InvalidParams."""
    from kukuri_sidecar.wire.ids import MessageId
    from kukuri_sidecar.wire.pasted import clean_id

    try:
        return bytes(MessageId.from_hex(clean_id(text)))
    except DecodeError:
        raise invalid(path, "64 hex digits expected: copy all of it") from None


def read_index(fields: list[str] | None) -> tuple[str, ...] | None:
    """Return each field once."""
    return None if fields is None else tuple(dict.fromkeys(fields))
