"""`make publish`, with the real npm and twine, against a server on loopback that records their uploads."""

import base64
import email
import json
import os
import re
import shutil
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from kits.program_headers import PROGRAMS
from kukuri_sidecar import __version__
from peers.launcher import ROOT

pytestmark = pytest.mark.needs("make", "npm")
ARTIFACTS = {
    "linux-and-windows": {
        "linux-64": "x86_64-unknown-linux-gnu",
        "linux-aarch64": "aarch64-unknown-linux-gnu",
        "win-64": "x86_64-pc-windows-msvc",
    },
    "darwin-x64": {"mac-x64": "x86_64-apple-darwin"},
    "darwin-arm64": {"mac-arm64": "aarch64-apple-darwin"},
}
PLATFORMS = ["linux-x64", "linux-arm64", "win32-x64", "darwin-x64", "darwin-arm64"]
CLIENTS = ["kukuri-sidecar", "tauri-plugin-kukuri-api"]
MAC_PACKAGE = f"darwin-arm64/kukuri-sidecar-darwin-arm64-{__version__}.tgz"
MAC_WHEEL = f"darwin-arm64/kukuri_sidecar-{__version__}-py3-none-macosx_11_0_arm64.whl"


class Registry(BaseHTTPRequestHandler):
    def do_GET(self):
        manifest = self.server.manifests.get(self.path[1:])
        about = {
            "name": self.path[1:],
            "dist-tags": {"latest": __version__},
            "versions": {__version__: manifest},
        }
        self.answer(200 if manifest else 404, about if manifest else {})

    def do_PUT(self):
        about = json.loads(self.body())
        if about["name"] in (*self.server.refused, *self.server.manifests):
            self.answer(403)
            return
        (attachment,) = about["_attachments"].values()
        self.server.manifests[about["name"]] = about["versions"][__version__]
        self.server.files[f"{about['name']}-{__version__}.tgz"] = base64.b64decode(attachment["data"])
        self.answer(200)

    def do_POST(self):
        header = f"Content-Type: {self.headers['Content-Type']}\r\n\r\n"
        for part in email.message_from_bytes(header.encode() + self.body()).walk():
            if part.get_filename():
                self.server.files[part.get_filename()] = part.get_payload(decode=True)
        self.answer(200)

    def body(self):
        return self.rfile.read(int(self.headers["Content-Length"]))

    def answer(self, status, body=None):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body or {}).encode())


@pytest.fixture
def registry():
    with HTTPServer(("127.0.0.1", 0), Registry) as server:
        server.files, server.manifests, server.refused = {}, {}, []
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """Return a folder with programs in dist/, and in artifacts/ what the workflow makes of them."""
    folder = tmp_path_factory.mktemp("built")
    for artifact, triples in ARTIFACTS.items():
        programs = [folder / "dist" / platform / "kukuri-sidecar" for platform in triples]
        for program, triple in zip(programs, triples.values(), strict=True):
            program.mkdir(parents=True)
            (program / f"kukuri-sidecar{'.exe' * ('windows' in triple)}").write_bytes(PROGRAMS[triple])
        packer = [sys.executable, ROOT / "build/packages.py"]
        subprocess.run([*packer, folder / "artifacts" / artifact, *programs, "--archive"], check=True)
    return folder


@pytest.fixture
def artifacts(built, tmp_path):
    return shutil.copytree(built / "artifacts", tmp_path / "the tag's $HOME (1)")


@pytest.fixture
def clone(tmp_path):
    folder = tmp_path / "a clone"
    shutil.copytree(ROOT / "build", folder / "build")
    for name in ("Makefile", "LICENSE", "pyproject.toml", ".venv", "packages", "host-example", "sidecar"):
        (folder / name).symlink_to(ROOT / name)
    return folder


@pytest.fixture
def publish(clone, registry):
    address = f"//127.0.0.1:{registry.server_port}/"
    (clone / "npmrc").write_text(f"{address}:_authToken=test\n")
    # No login or registry of the person who runs the tests may be used.
    env = {name: value for name, value in os.environ.items() if not re.match("(?i)npm_|twine_|make", name)}
    env |= {
        "npm_config_registry": f"http:{address}",
        "npm_config_userconfig": str(clone / "npmrc"),
        "npm_config_cache": str(clone / "npm-cache"),
        "npm_config_update_notifier": "false",
        "TWINE_REPOSITORY_URL": f"http:{address}",
        "TWINE_USERNAME": "test",
        "TWINE_PASSWORD": "test",
        "no_proxy": "127.0.0.1",
    }

    def run(*arguments):
        make = ["make", "--old-file=.venv/.can-test", "publish", *arguments]
        return subprocess.run(make, cwd=clone, env=env, capture_output=True, text=True)

    return run


@pytest.fixture
def refusal(publish, registry, clone):
    """Return a function that expects a folder to be refused, and returns the reason."""

    def run(folder):
        done = publish(f"FROM={folder}")
        assert (done.returncode, registry.files) == (2, {})
        assert not (clone / ".cache/twine").exists()
        assert done.stderr.startswith("Nothing was uploaded.")
        return done.stderr

    return run


def collect(clone, folder):
    out = clone / "dist/publish"
    subprocess.run([sys.executable, clone / "build/collect_release.py", out, folder], check=True)
    return {path.name: path.read_bytes() for path in out.iterdir()}


def test_these_artifacts_are_the_ones_of_the_workflow():
    workflow = (ROOT / ".github/workflows/packages.yml").read_text()
    uploaded = re.findall(r"upload-artifact.*\n.*name: (.+), path: dist/packages/ }", workflow)
    assert uploaded == ["linux-and-windows", '"${{ matrix.name }}"']
    assert [uploaded[0], *re.findall(r"runner: macos.*, name: (\S+)", workflow)] == list(ARTIFACTS)
    assert f'make packages PLATFORMS="{" ".join(ARTIFACTS["linux-and-windows"])}"' in workflow
    assert "build/packages.py dist/packages dist/kukuri-sidecar --archive\n" in workflow


@pytest.mark.slow  # It downloads twine.
def test_the_packages_of_the_workflow_are_uploaded_before_a_client_that_needs_all(
    publish, registry, artifacts
):
    done = publish(f"FROM={artifacts}")
    assert done.returncode == 0, done.stderr
    names = [f"kukuri-sidecar-{platform}" for platform in PLATFORMS]
    assert list(registry.manifests) == [*sorted(names), *CLIENTS]
    assert registry.manifests["kukuri-sidecar"]["optionalDependencies"] == dict.fromkeys(names, __version__)
    programs = [*artifacts.glob("*/kukuri-sidecar-[a-z]*.tgz"), *artifacts.glob("*/*.whl")]
    assert (len(programs), len(registry.files)) == (10, 12)
    assert all(registry.files[path.name] == path.read_bytes() for path in programs)


@pytest.mark.slow  # It downloads twine.
def test_without_a_folder_the_programs_of_this_machine_are_uploaded(publish, registry, clone, built):
    shutil.copytree(built / "dist", clone / "dist")
    done = publish("MAKE=true")  # The programs are there already.
    assert done.returncode == 0, done.stderr
    names = [f"kukuri-sidecar-{platform}" for platform in PLATFORMS[:3]]
    assert list(registry.manifests) == [*sorted(names), *CLIENTS]
    assert registry.manifests["kukuri-sidecar"]["optionalDependencies"] == dict.fromkeys(names, __version__)
    assert len([name for name in registry.files if name.endswith(".whl")]) == 3


@pytest.mark.slow  # It downloads twine.
def test_a_second_run_skips_only_what_npm_has_with_the_same_content(publish, registry, artifacts):
    registry.refused = ["kukuri-sidecar-darwin-x64"]
    assert publish(f"FROM={artifacts}").returncode == 2
    (first,) = registry.manifests.values()

    registry.refused, dist = [], first["dist"]
    first["dist"] = {**dist, "integrity": f"sha512-{base64.b64encode(bytes(64)).decode()}"}
    assert f"npm has {first['name']}@{__version__} with other content" in publish(f"FROM={artifacts}").stderr
    assert len(registry.files) == 1

    first["dist"] = dist
    done = publish(f"FROM={artifacts}")
    assert (done.returncode, len(registry.files)) == (0, 12), done.stderr


def test_the_layout_of_the_folder_does_not_matter(clone, artifacts):
    nested = collect(clone, artifacts)
    assert len(nested) == 12
    for artifact in ARTIFACTS:
        shutil.copytree(artifacts / artifact, clone / "dist/flat", dirs_exist_ok=True)
    assert collect(clone, clone / "dist/flat") == nested
    # This folder has every package twice, and also what the last run has collected.
    shutil.copytree(artifacts, clone / "dist/again")
    assert collect(clone, clone / "dist") == nested


@pytest.mark.parametrize("name", ["", "no such folder", "Makefile", "$5 $(app"])
def test_what_is_not_a_folder_is_refused(refusal, name):
    assert f'FROM="{name}" is not a folder' in refusal(name)


def test_a_missing_artifact_is_refused(refusal, artifacts):
    shutil.rmtree(artifacts / "darwin-x64")
    missing = re.findall(r"^  (.*)", refusal(artifacts), re.MULTILINE)
    assert missing == ["the npm package for darwin-x64", "the wheel for darwin-x64"]


@pytest.mark.parametrize(("name", "kind"), [(MAC_PACKAGE, "npm package"), (MAC_WHEEL, "wheel")])
class TestOnePackage:
    def test_is_missing(self, refusal, artifacts, name, kind):
        (artifacts / name).unlink()
        assert f"lacks:\n  the {kind} for darwin-arm64\nDownload" in refusal(artifacts)

    @pytest.mark.parametrize("version", ["0.0.1", f"{__version__}0", f"{__version__}+h0a1b2c3d"])
    def test_is_also_there_in_another_version(self, refusal, artifacts, name, kind, version):
        other = shutil.copy(artifacts / name, artifacts / name.replace(__version__, version))
        assert f"these packages do not:\n  {other}\nCheck out" in refusal(artifacts)

    def test_is_there_in_two_builds(self, refusal, artifacts, name, kind):
        (artifacts / (artifacts / name).name).write_bytes((artifacts / name).read_bytes() + b"\0")
        assert f"different builds of the {kind} for darwin-arm64" in refusal(artifacts)

    @pytest.mark.parametrize("kept", [0, -9])
    def test_is_cut_off(self, refusal, artifacts, name, kind, kept):
        (artifacts / name).write_bytes((artifacts / name).read_bytes()[:kept])
        assert f"{artifacts / name} is damaged" in refusal(artifacts)


def test_a_clone_of_another_version_is_refused(refusal, artifacts, clone):
    project = clone / "pyproject.toml"
    text = project.read_text().replace(f'version = "{__version__}"', 'version = "99.0.0"')
    project.unlink()
    project.write_text(text)
    assert "This clone has version 99.0.0" in refusal(artifacts)


def test_a_clone_that_has_changed_since_the_tag_is_refused(refusal, artifacts, clone):
    (clone / "LICENSE").unlink()
    (clone / "LICENSE").write_text("another text")
    assert f"\n  LICENSE\nCheck out the tag v{__version__}" in refusal(artifacts)


def test_artifacts_in_the_folder_that_gets_emptied_are_refused_and_kept(refusal, artifacts, clone):
    inside = shutil.copytree(artifacts, clone / "dist/publish/downloads")
    assert "Move the artifacts" in refusal(inside)
    assert (inside / MAC_WHEEL).exists()
