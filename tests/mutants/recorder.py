"""A plugin of pytest that notes each test's time and outcome, and the marks that `blocks.py` has left."""

import json
import os
import time
import zlib
from base64 import b64encode
from pathlib import Path

import pytest

WORKER = os.environ.get("PYTEST_XDIST_WORKER", "")
FOLDER, SIZE = Path(os.environ["KUKURI_RECORDS"]), int(os.environ["KUKURI_MARKS"])
MARKS = FOLDER / f"{WORKER}.marks"
MARKS.write_bytes(bytes(SIZE))  # before the program is imported

_failed: set[str] = set()


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed:
        _failed.add(report.nodeid)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item):
    with MARKS.open("r+b", buffering=0) as marks:
        marks.write(bytes(SIZE))
    began = time.monotonic()
    result = yield
    packed = b64encode(zlib.compress(MARKS.read_bytes(), 1)).decode()
    with (FOLDER / f"{WORKER}.tests").open("a") as log:
        print(json.dumps([item.nodeid, time.monotonic() - began, item.nodeid in _failed, packed]), file=log)
    return result
