"""An application with the wheel, frozen by PyInstaller without any option for us."""

import shutil

import pytest

from install.projects import EmptyProject
from kits.cases import slow
from kits.packed import packed
from peers.sidecar import LOOPBACK

pytestmark = pytest.mark.long

APP = f"""import subprocess
from kukuri_client import Sidecar, find_sidecar
subprocess.run([find_sidecar(), "--selftest"], check=True)
with Sidecar() as sidecar:
    sidecar.call("initialize", api_version=1, ephemeral=True, config={LOOPBACK})
    print("exit code", sidecar.close())
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("frozen")
    (folder / "out").symlink_to(packed(tmp_path_factory))
    project = EmptyProject(folder / "project")
    project.use_venv()
    project.run("pip install pyinstaller ../out/*.whl")
    project.write({"app.py": APP})
    yield project
    shutil.rmtree(folder)


@pytest.mark.parametrize("options", ["--onedir", *slow("--onefile", "--onedir --collect-all kukuri_client")])
def test_the_frozen_app_runs_where_nothing_is_installed(project, options):
    project.run(f"rm -rf build dist && pyinstaller {options} app.py")
    app = "dist/app" if "--onefile" in options else "dist/app/app"
    said = project.run(f"mv venv away; env -i KUKURI_TEST_GUARD=1 {app}; code=$?; mv away venv; exit $code")
    assert "sidecar" not in project.run("find dist -type l -printf %l"), "the app would load our libraries"
    assert "selftest ok" in said
    assert "exit code 0" in said
