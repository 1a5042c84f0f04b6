"""The package as users install it, and its tutorial as it is printed."""

import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tomllib
import zipfile
from importlib import metadata
from pathlib import Path

import pytest
from helpers import Program, eventually

import sealmq

REPOSITORY = Path(__file__).parents[3]
TUTORIAL = (REPOSITORY / "docs/start/python.md").read_text()


def list_blocks(language, page=TUTORIAL):
    return re.findall(rf"^```{language}\n(.*?)^```", page, re.M | re.S)


def test_the_tests_use_an_installed_wheel():
    files = {str(file) for file in metadata.files("sealmq")}
    assert {"sealmq/bin/sealmq", "sealmq/py.typed"} <= files
    assert not Path(sealmq.__file__).is_relative_to(REPOSITORY / "client")


def test_both_project_files_agree():
    top, own = (tomllib.loads((REPOSITORY / path / "pyproject.toml").read_text()) for path in ("", "client/python"))
    assert (top["project"], top["build-system"]) == (own["project"], own["build-system"])


def test_a_wheel_for_another_platform(tmp_path):
    variables = {"SEALMQ_WHEEL_PLATFORM": "darwin/arm64", "SEALMQ_WHEEL_PROGRAM": shutil.which("true")}
    command = [sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={tmp_path}"]
    subprocess.run(command, cwd=REPOSITORY / "client/python", env=os.environ | variables, check=True)
    with zipfile.ZipFile(tmp_path / f"sealmq-{sealmq.__version__}-py3-none-macosx_13_0_arm64.whl") as wheel:
        assert wheel.getinfo("sealmq/bin/sealmq").external_attr >> 16 & 0o111
        assert all(name.startswith("sealmq") for name in wheel.namelist())


class Terminal:
    """A shell in an empty directory, whose PATH has the programs of a virtual environment, and no Go."""

    def __init__(self, directory, programs):
        self.directory = directory
        self.environment = {"PATH": str(programs), "HOME": str(directory), "PYTHONUNBUFFERED": "1"}
        self.started = []

    def run(self, script):
        done = subprocess.run(
            ["/bin/sh", "-ec", script], cwd=self.directory, env=self.environment, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start(self, script):
        self.started.append(Program(["/bin/sh", "-ec", script], cwd=self.directory, env=self.environment))
        return self.started[-1]

    def follow_tutorial(self):
        self.run(next(block for block in list_blocks("sh") if "service add" in block))
        for name, source in zip(re.findall(r"as `(\w+\.py)`", TUTORIAL), list_blocks("python"), strict=True):
            (self.directory / name).write_text(source)
        steps = re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", "".join(list_blocks("console")), re.M)
        worker = self.start(steps[0][0])
        assert worker.read() == steps[0][1].strip()
        for command, output in steps[1:]:
            assert self.run(command) == output
        handled = ""
        while handled.count("handling") < 3:
            handled += worker.read()
        assert sorted(re.findall(r"handling order-(\d) from shop", handled)) == ["1", "2", "3"]


@pytest.fixture
def terminal(tmp_path):
    opened = Terminal(tmp_path, Path(sys.executable).parent)
    yield opened
    for program in opened.started:
        program.kill_group()
        program.wait()


def test_the_tutorial_after_an_install_from_git(terminal):
    """This installs the last commit, not the working tree."""
    install, dev = list_blocks("sh")[:2]
    url = re.search(r"git\+\S+", install)[0]
    offline = f"--no-index --no-build-isolation git+file://{shlex.quote(str(REPOSITORY))}"
    install = install.replace(url, offline).replace("venv .venv", "venv --without-pip .venv")
    path = f"{terminal.environment['PATH']}:{os.environ['PATH']}"
    script = install.replace("pip install", "python -m pip install")
    terminal.environment["PYTHONPATH"] = libraries = str(Path(pytest.__file__).parents[1])  # The package is not there.
    variables = os.environ | {"PATH": path, "PYTHONPATH": libraries}
    subprocess.run(["sh", "-ec", script], cwd=terminal.directory, env=variables, check=True)

    terminal.environment["PATH"] = str(terminal.directory / ".venv/bin")
    terminal.start(dev.strip() + " --port 0").read()
    terminal.follow_tutorial()
    assert "1 passed" in terminal.run("python -m pytest -q")


def test_the_program_of_the_readme(terminal):
    readme = (REPOSITORY / "README.md").read_text()
    dev = list_blocks("sh", readme)[1].splitlines()[-1]
    terminal.start(dev + " --port 0").read()
    (terminal.directory / "orders.py").write_text(list_blocks("python", readme)[0])
    assert terminal.start("python orders.py").read() == "shipping order 17"


def test_the_tutorial_on_a_production_cluster(terminal):
    port = find_free_ports()
    terminal.run(f"sealmq init --out cluster --nodes 3 --port {port}")
    terminal.environment["SEALMQ_CONTEXT"] = "cluster/context.toml"
    for node in ("n1", "n2", "n3"):
        terminal.start(f"sealmq server --config cluster/nodes/{node}/config.toml")
    eventually(lambda: "OK" in terminal.run("sealmq status || true"))
    terminal.follow_tutorial()


def find_free_ports():
    """Return the first of 30 free ports below those that the system hands out."""
    for first in range(32000, 31000, -30):
        try:
            for port in range(first, first + 30):
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return first
