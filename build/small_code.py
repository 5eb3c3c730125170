"""Makes the frozen program's code objects smaller, as 17,000 of them stay in memory.

A traceback keeps its file, line and function. The format of the table of lines is that of
CPython 3.11 and later.
"""

from itertools import groupby
from types import CodeType

ENTRY, NO_COLUMNS, NO_LINE = 0x80, 13, 15
MOST_UNITS, UNIT_BYTES = 8, 2  # One entry covers up to eight units of code.


def smaller(code: CodeType) -> CodeType:
    """Return the code without the qualified names of its functions, and with one entry for each line."""
    constants = code.co_consts
    if any(isinstance(one, CodeType) for one in constants):  # Other tuples are shared within a module.
        constants = tuple(smaller(one) if isinstance(one, CodeType) else one for one in constants)
    return code.replace(co_consts=constants, co_qualname=code.co_name, co_linetable=_lines(code))


def _lines(code: CodeType) -> bytes:
    """The compiler writes an entry for each instruction, as it expects them to differ in their columns."""
    table, last_line = bytearray(), code.co_firstlineno
    for line, ranges in groupby(code.co_lines(), key=lambda one: one[2]):
        units = sum(end - start for start, end, _ in ranges) // UNIT_BYTES
        for left in range(units, 0, -MOST_UNITS):
            table.append(ENTRY | (NO_LINE if line is None else NO_COLUMNS) << 3 | min(left, MOST_UNITS) - 1)
            if line is not None:
                table += _signed_varint(line - last_line)
                last_line = line
    return bytes(table)


def _signed_varint(number: int) -> bytes:
    rest, encoded = abs(number) << 1 | (number < 0), bytearray()
    while rest >= 64:
        encoded.append(64 | rest & 63)
        rest >>= 6
    return bytes([*encoded, rest])
