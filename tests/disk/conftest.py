import subprocess
from pathlib import Path

import pytest

from disk.kit import Disk
from kits.needs import require


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="session")
def library(tmp_path_factory: pytest.TempPathFactory) -> Path:
    require("proc", "cc")
    built, source = tmp_path_factory.mktemp("disk") / "faulty.so", Path(__file__).with_name("faulty_disk.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", built, source, "-ldl"], check=True)
    return built


@pytest.fixture
def disk(library: Path, tmp_path: Path) -> Disk:
    return Disk.below(tmp_path, library)
