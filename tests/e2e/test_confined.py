"""The program under the restrictions of a service: without a home folder, or without netlink sockets."""

import json
import os
import subprocess
import sys
from pathlib import Path

import anyio
import pytest

from kukuri_sidecar.node.storage.location import folder_name
from peers.launcher import ROOT, command
from peers.sidecar import DEADLINE_S, LOOPBACK, RpcError, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.real_start]

# This uid has no entry in /etc/passwd. It may read everything, as the clone may be in root's home.
STRANGER = ["setpriv", "--reuid=54321", "--regid=54321", "--clear-groups"]
STRANGER += ["--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
HOMELESS = [*STRANGER, "env", "-u", "XDG_DATA_HOME", "-u", "HOME"]
ENV = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}
START = {"api_version": 1, "client": {"name": "bot"}, "config": LOOPBACK}
FOLDER = f"kukuri-sidecar-apps/{folder_name('bot')}"
EVERYWHERE = LOOPBACK | {"net": {"bind_v4": "0.0.0.0:0", "bind_v6": None}}


def netlink(error: str) -> list[str]:
    return [sys.executable, str(ROOT / "tests/peers/no_netlink.py"), error]


def run(prefix: list[str], *words: str) -> subprocess.CompletedProcess[str]:
    line = [*prefix, *command(), *words]
    return subprocess.run(line, input="", env=ENV, capture_output=True, text=True, timeout=DEADLINE_S)


def saved(config: dict[str, object], folder: Path) -> str:
    (folder / "config.json").write_text(json.dumps(config))
    return f"--config={folder / 'config.json'}"


@pytest.mark.needs("root", "setpriv")
@pytest.mark.parametrize(
    ("variables", "named"),
    [
        ([], "no home folder"),
        (["HOME=/"], f" /.local/share/{FOLDER}"),
        (["HOME=/usr/ada"], f" ~/.local/share/{FOLDER}"),
        (["XDG_DATA_HOME=/usr/ada"], f" $XDG_DATA_HOME/{FOLDER}"),
    ],
)
async def test_an_unusable_default_folder_is_named(variables: list[str], named: str) -> None:
    async with sidecar(prefix=[*HOMELESS, *variables]) as host:
        restore = {"path": sys.executable, "app": "bot"}
        for method, params in (("profile.restore", restore), ("initialize", START)):
            with pytest.raises(RpcError) as caught:
                await host.call(method, **params)
            said = str(caught.value)
            assert caught.value.kind == "storage_error", said
            assert named in said
            assert "`data_dir`" in said
            assert "ada" not in said  # Users paste errors into public reports.


@pytest.mark.needs("root", "setpriv")
async def test_an_app_with_its_own_key_needs_no_home() -> None:
    async with sidecar(prefix=HOMELESS) as host:
        assert (await host.call("initialize", **START, secret_key_hex="07" * 32))["endpoint_id"]


@pytest.mark.needs("root", "setpriv")
@pytest.mark.parametrize(
    "words", ["doctor {config}", "serve keeper --topic garden {config}", f"restore {__file__}"]
)
def test_a_command_names_the_option_of_an_unusable_folder(words: str, tmp_path: Path) -> None:
    done = run(HOMELESS, *words.format(config=saved(LOOPBACK, tmp_path)).split(), "--data-dir=/usr/ada")
    assert done.returncode
    assert "Permission denied. Check `data_dir` or `--data-dir`" in " ".join(
        (done.stdout + done.stderr).split()
    )


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (home := tmp_path / "ada").mkdir()
    os.chown(home, 54321, 54321)
    return home


async def start_of(name: str, prefix: list[str], home: Path, **more: str) -> str:
    """Return the error with which an app starts in that home folder, if any."""
    async with sidecar(prefix=[*prefix, "env", "-u", "XDG_DATA_HOME", f"HOME={home}"]) as host:
        try:
            await host.call("initialize", **START | {"client": {"name": name}} | more)
        except RpcError as error:
            return str(error)
    return ""


@pytest.mark.needs("root", "setpriv")
async def test_a_first_start_under_sudo_takes_only_that_apps_folder(home: Path) -> None:
    assert await start_of("bot", [], home) == ""
    assert await start_of("chess", STRANGER, home) == ""
    assert f" ~/.local/share/{FOLDER} belongs to root" in await start_of("bot", STRANGER, home)
    assert await start_of("bot", [], home) == ""


@pytest.mark.needs("root", "setpriv")
async def test_a_folder_that_sudo_has_left_to_root_is_named_and_the_advice_helps(home: Path) -> None:
    (home / ".local/share/kukuri-sidecar-apps").mkdir(parents=True)
    said = await start_of("bot", STRANGER, home)
    assert " ~/.local belongs to root" in said
    assert "sudo chown -R" in said
    assert "ada" not in said
    assert "belongs to root" in await start_of("bot", STRANGER, home, data_dir=str(home / ".local/bot"))
    (home / ".local/file").touch()
    assert "root" not in await start_of("bot", STRANGER, home, data_dir=str(home / ".local/file/bot"))
    await anyio.run_process(["chown", "-R", "54321", home / ".local"])
    assert await start_of("bot", STRANGER, home) == ""


@pytest.mark.parametrize(
    "words",
    [
        *(f"{one} --data-dir me" for one in ("chat garden", "watch", "doctor", "rooms")),
        *("serve keeper --topic garden --data-dir me", "backup me.backup --data-dir me"),
        *("restore me.backup --data-dir me", "send picture.png"),
    ],
)
@pytest.mark.skipif(sys.platform == "win32", reason="it deletes no working folder")
def test_a_relative_path_in_a_deleted_folder_is_refused_in_one_line(words: str, tmp_path: Path) -> None:
    (gone := tmp_path / "gone").mkdir()
    done = run(["sh", "-c", 'cd "$0" && rmdir "$0" && exec "$@"', str(gone)], *words.split())
    assert (done.returncode, len(done.stderr.splitlines())) == (2, 1), done.stderr
    assert "the current folder has been deleted" in done.stderr


@pytest.mark.net
@pytest.mark.needs("lab")
@pytest.mark.parametrize("error", ["EAFNOSUPPORT", "allowed", pytest.param("EPERM", marks=pytest.mark.long)])
async def test_forbidden_netlink_is_named_as_the_cause(error: str) -> None:
    is_forbidden = error != "allowed"
    async with sidecar(prefix=netlink(error)) as host:
        started = await host.call("initialize", api_version=1, ephemeral=True, config=EVERYWHERE)
        assert any("AF_NETLINK" in one for one in started["warnings"]) is is_forbidden
        assert ("192.168.77.2" not in json.dumps(await host.call("node.info"))) is is_forbidden
        assert (await host.call("health.get"))["online"] == "local_only"

        advice = [one["advice_id"] for one in (await host.call("diagnostics.run"))["results"]]
        topic = (await host.call("topic.join", topic="garden"))["topic_id"]
        codes = [one["code"] for one in (await host.call("topic.diagnose", topic_id=topic))["findings"]]
        for said in (advice, codes):
            assert ("interfaces_forbidden" in said) is is_forbidden
            assert "offline" not in said


@pytest.mark.net
@pytest.mark.needs("lab")
async def test_a_node_on_loopback_does_not_miss_netlink() -> None:
    async with sidecar(prefix=netlink("EPERM")) as host:
        started = await host.call("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
        assert "AF_NETLINK" not in json.dumps([started, await host.call("diagnostics.run")])


@pytest.mark.net
@pytest.mark.needs("lab")
@pytest.mark.parametrize("words", ["doctor", pytest.param("doctor --meet --wait=1", marks=pytest.mark.long)])
def test_the_doctor_names_forbidden_netlink(words: str, tmp_path: Path) -> None:
    done = run(netlink("EAFNOSUPPORT"), *words.split(), saved(EVERYWHERE, tmp_path))
    assert "AF_NETLINK" in done.stderr
    assert "has no network" not in done.stdout


@pytest.mark.net
@pytest.mark.needs("lab")
def test_a_keeper_names_forbidden_netlink(tmp_path: Path) -> None:
    words = ["serve", "keeper", "--topic=garden", f"--data-dir={tmp_path}/profile"]
    line = [*netlink("EAFNOSUPPORT"), *command(), *words, saved(EVERYWHERE, tmp_path)]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(line, env=ENV, text=True, **pipes) as keeper:
        assert "ticket" in keeper.stdout.readline()
        assert "AF_NETLINK" in keeper.communicate(timeout=DEADLINE_S)[1]
