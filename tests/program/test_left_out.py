"""Stand-ins for omitted libraries: seen only by the library that imports them, and any call of one fails."""

import subprocess
import sys

import pytest

from kukuri_sidecar.left_out import left_out

# Loads the whole program in a new interpreter, because the tests' own libraries import the real modules.
LOAD = "from kukuri_sidecar.rpc.node_task import load; load()\n"


def alone(code: str) -> subprocess.CompletedProcess[str]:
    """Run code in a new interpreter."""
    return subprocess.run([sys.executable, "-c", LOAD + code], capture_output=True, text=True)


def test_an_import_finds_the_names_given_and_later_the_real_module() -> None:
    with left_out({"wave": {"open": 5}}):
        import wave

        assert wave.open == 5
        with pytest.raises(AttributeError):
            wave.Error  # noqa: B018
    assert "wave" not in sys.modules


def test_what_is_loaded_already_stays() -> None:
    with left_out({"json": {}}):
        import json

        assert json.loads("1") == 1
    assert sys.modules["json"] is json


def test_an_error_in_the_block_takes_them_away() -> None:
    with pytest.raises(ImportError), left_out({"left_out": {}}):
        raise ImportError
    assert "left_out" not in sys.modules


def test_the_program_never_loads_them_and_others_can() -> None:
    done = alone(
        "import sys\n"
        "names = 'certifi cryptography.x509 cryptography.x509.verification http.server jsonschema'.split()\n"
        "print([name for name in names if name in sys.modules])\n"
        "from cryptography import x509; x509.Name\n"
        "from jsonschema.validators import validator_for; validator_for({}).check_schema({})\n"
    )
    assert (done.returncode, done.stdout) == (0, "[]\n"), done.stderr


def test_aioquic_cannot_accept_a_certificate_unchecked() -> None:
    """Enabling verify_mode raises an error."""
    done = alone(
        "import datetime\n"
        "from aioquic import tls\n"
        "class Certificate:\n"
        "    not_valid_before_utc = datetime.datetime.min.replace(tzinfo=datetime.UTC)\n"
        "    not_valid_after_utc = datetime.datetime.max.replace(tzinfo=datetime.UTC)\n"
        "tls._verify_certificate([Certificate()], None)\n"
    )
    assert done.returncode == 1
    assert done.stderr.splitlines()[-1].startswith("AttributeError: module 'certifi'")
