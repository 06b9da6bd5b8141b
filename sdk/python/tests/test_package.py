"""The ways to build and install the package."""

import re
import shutil
import subprocess
import sys

import pytest
from packaging.version import Version

import streamkeeper
from kit import ROOT, install


def run(*command, cwd):
    return subprocess.run(
        command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True
    ).stdout.strip()


@pytest.fixture
def clone(tmp_path):
    """The package and its link in `deploy`, without the rest of the repository."""
    clone = tmp_path / "clone"
    shutil.copytree(
        ROOT / "sdk/python", clone / "sdk/python", ignore=shutil.ignore_patterns(".*", "tests")
    )
    (clone / "deploy").mkdir()
    shutil.copy(ROOT / "deploy/python", clone / "deploy/python", follow_symlinks=False)
    return clone


def test_version_and_licence_are_those_of_the_server():
    version = re.search(r'^version = "(.+)"$', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
    assert Version(streamkeeper.__version__) == Version(version)
    assert (ROOT / "sdk/python/LICENSE").read_text() == (ROOT / "LICENSE").read_text()


@pytest.mark.parametrize("way", ["path", "git", "requirement", "editable", "sdist"])
def test_the_package_installs_through_its_link(clone, tmp_path, way):
    source = clone / "deploy/python"
    if way == "git":
        for command in (
            ["init"],
            ["add", "."],
            ["-c", "user.name=a", "-c", "user.email=a@b", "commit", "-m", "all"],
        ):
            run("git", *command, cwd=clone)
        source = f"git+file://{clone}#subdirectory=deploy/python"
    if way == "requirement":
        # `pip freeze` writes this form, and pip refuses it if the package has another name.
        source = f"streamkeeper @ {source.as_uri()}"
    if way == "sdist":
        run(sys.executable, "-m", "hatchling", "build", "--target", "sdist", cwd=source)
        [source] = source.glob("dist/*.tar.gz")
    install(tmp_path / "site", *(["-e"] if way == "editable" else []), source)
    code = (
        "import importlib.util as u, site, sys; sys.path.clear(); site.addsitedir('site'); "
        "print(u.find_spec('streamkeeper').origin)"
    )
    assert run(sys.executable, "-c", code, cwd=tmp_path).startswith(str(tmp_path))


def test_a_wheel_of_a_release_has_its_version_and_binary(tmp_path):
    (tmp_path / "server").write_text("#!/bin/sh\necho server\n")
    wheel = run(
        sys.executable,
        ROOT / "deploy/python/build.py",
        "1.2.0-rc.1",
        ".",
        "linux-x64=server",
        cwd=tmp_path,
    )
    assert wheel == "streamkeeper-1.2.0rc1-py3-none-manylinux_2_17_x86_64.musllinux_1_1_x86_64.whl"
    install(tmp_path / "site", "--platform", "musllinux_1_1_x86_64", tmp_path / wheel)
    assert run(tmp_path / "site/bin/streamkeeper", cwd=tmp_path) == "server"
    assert "1.2.0rc1" in (tmp_path / "site/streamkeeper/_version.py").read_text()
