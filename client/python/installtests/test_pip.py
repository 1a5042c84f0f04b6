"""pip install as users run it: in a new virtual environment, with build isolation, and with dependencies from PyPI."""

import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1]
REPOSITORY = PACKAGE.parents[1]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("SEALMQ_", "PYTHON"))}


def run(*command, cwd=None, **variables):
    done = subprocess.run(command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def read_minimums():
    """Return the oldest version that the project allows of each dependency, including those of its build."""
    document = tomllib.loads((PACKAGE / "pyproject.toml").read_text())
    needs = document["build-system"]["requires"] + document["project"]["dependencies"]
    needs += document["project"]["optional-dependencies"]["tracing"]
    return dict(re.fullmatch(r"([\w-]+)>=([\d.]+)", need).groups() for need in needs)


def drop_zeros(version):
    return re.sub(r"(\.0)+$", "", version)


@pytest.mark.parametrize("source", ["wheel", "git"])
@pytest.mark.parametrize("age", ["oldest", "newest"])
def test_install(tmp_path, age, source):
    """The Git URL has the last commit, and the wheel has the working tree. Only the wheel gets its extra."""
    minimums = read_minimums() if age == "oldest" else {}
    constraints = tmp_path / "constraints.txt"
    constraints.write_text("".join(f"{name}=={version}\n" for name, version in minimums.items()))
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    python, pip = tmp_path / "venv/bin/python", tmp_path / "venv/bin/pip"
    limited = dict.fromkeys(["PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT"], str(constraints))

    if source == "wheel":
        program = str(REPOSITORY / "bin/sealmq")
        run(pip, "wheel", "--no-deps", PACKAGE, cwd=tmp_path, SEALMQ_WHEEL_PROGRAM=program, **limited)
        run(pip, "install", f"{next(tmp_path.glob('sealmq-*.whl'))}[tracing]", **limited)
    else:
        run(pip, "install", f"git+{REPOSITORY.as_uri()}", **limited)
        minimums.pop("opentelemetry-api", None)

    versions = {package["name"]: package["version"] for package in json.loads(run(pip, "list", "--format=json"))}
    built_with = next(tmp_path.glob("venv/lib/*/site-packages/sealmq-*.dist-info/WHEEL")).read_text()
    versions["hatchling"] = re.search(r"Generator: hatchling (\S+)", built_with)[1]
    print(age, source, {name: versions.get(name) for name in read_minimums()})
    assert {name: drop_zeros(versions[name]) for name in minimums} == {n: drop_zeros(v) for n, v in minimums.items()}

    assert "sealmq" in run(tmp_path / "venv/bin/sealmq", "version")
    assert run(python, "-I", Path(__file__).with_name("exchange.py"), cwd=tmp_path) == "prices: tea costs 3\n"

    if source == "wheel":
        run(pip, "install", "pytest")  # It comes last, because its dependencies could hide one that the package lacks.
        tests = ["tests/test_transport.py", "tests/test_calls.py"]
        run(python, "-I", "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", *tests, cwd=PACKAGE)
