"""The transcripts of the last release get the answers that they show, which may have gained members."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from kits.room_secrets import PASSWORD
from peers import released
from rpc.process import Host
from rpc.transcripts import Json, Transcript, parse

pytestmark = pytest.mark.long

# These show unsigned topics without naming a mode, so they take the upgrade step: `gossip.mode` is `auto`.
UNSIGNED = ("limits", "meeting", "topic", "wishes")
# The answers that differ, by transcript and request id. Each has its upgrade step in CHANGELOG.md.
EXCEPTIONS: set[tuple[str, int]] = set()


class EarlierTranscript(Transcript):
    def difference(self, wanted: Json, got: Json, path: str = "$") -> str | None:
        if isinstance(wanted, dict) and isinstance(got, dict):
            if missing := wanted.keys() - got.keys():
                return f"{path} lacks {sorted(missing)}"
            found = [self.difference(wanted[name], got[name], f"{path}.{name}") for name in wanted]
            return next(filter(None, found), None)
        return super().difference(wanted, got, path)


def differences(path: Path, folder: Path) -> dict[tuple[str, Json], str]:
    transcript, found = EarlierTranscript(path), {}
    transcript.names["<Folder>"] = folder.as_posix()
    transcript.names["<Password>"] = PASSWORD
    hosts: dict[str, Host] = {}
    with ExitStack() as stack:
        for whose, kind, text in transcript.steps():
            if whose not in hosts:
                hosts[whose] = stack.enter_context(Host())
            host = hosts[whose]
            if kind == "-->":
                if path.stem in UNSIGNED:
                    text = text.replace('"config":{', '"config":{"gossip":{"mode":"auto"},')
                host.send(transcript.written(text))
            elif kind == "<--":
                if difference := transcript.difference(wanted := parse(text), host.read()):
                    found[path.stem, wanted.get("id") if isinstance(wanted, dict) else None] = difference
            else:
                host.close_stdin()
                assert (host.drain(), host.wait()) == ([], int(text)), path.stem
    return found


@pytest.mark.timeout(600)
def test_they_replay_unchanged(tmp_path: Path) -> None:
    paths, found = sorted((released.folder_of() / "rpc-schema/examples").glob("*.jsonl")), {}
    assert paths
    for path in paths:
        (folder := tmp_path / path.stem).mkdir()
        found |= differences(path, folder)
    assert found.keys() == EXCEPTIONS, found
