"""The display and the DHT that the windows of one test module share."""

from collections.abc import Iterator

import pytest

from app.kanoko import private_dht, screen


@pytest.fixture(scope="module")
def display() -> Iterator[str]:
    with screen() as name:
        yield name


@pytest.fixture(scope="module")
def network() -> Iterator[dict[str, str]]:
    with private_dht() as env:
        yield env
