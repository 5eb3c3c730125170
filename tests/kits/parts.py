"""``--part 1/2``: a share of the tests. A test stays in its part when others are added."""

import zlib
from argparse import ArgumentTypeError

import pytest


def parse(text):
    number, _, count = text.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        raise ArgumentTypeError(f"{text} is no part: name one such as 1/2 or 2/2")
    return int(number), int(count)


def contains(part, nodeid):
    number, count = part
    return zlib.crc32(nodeid.encode()) % count == number - 1


def keep(config: pytest.Config, items: list[pytest.Item]) -> None:
    others = [item for item in items if not contains(config.option.part, item.nodeid)]
    items[:] = [item for item in items if contains(config.option.part, item.nodeid)]
    config.hook.pytest_deselected(items=others)
