"""Takes ``1.0`` for a param that is an integer, as JSON Schema does. Gson sends our own integers back so."""

from __future__ import annotations

from msgspec import Struct, inspect

from kukuri_sidecar.common_types import integer_if_whole
from kukuri_sidecar.rpc.mistakes import options_of, type_info


def with_integers(params: object, struct: type[Struct]) -> object:
    """Convert the whole numbers for which ``struct`` wants an integer. The application's own data stays."""
    return _converted(params, type_info(struct))


def _converted(value: object, wanted: inspect.Type) -> object:
    options = list(options_of(wanted))
    if any(isinstance(one, inspect.FloatType) for one in options) and isinstance(value, float):
        return value
    for one in options:
        if isinstance(value, float) and isinstance(one, inspect.IntType | inspect.LiteralType):
            return integer_if_whole(value)
        if isinstance(value, list) and isinstance(one, inspect.CollectionType):
            return [_converted(item, one.item_type) for item in value]
        if isinstance(value, dict) and isinstance(one, inspect.DictType):
            return {key: _converted(item, one.value_type) for key, item in value.items()}
        if isinstance(value, dict) and isinstance(one, inspect.StructType):
            fields = (field for field in one.fields if field.encode_name in value)
            return value | {f.encode_name: _converted(value[f.encode_name], f.type) for f in fields}
    return value
