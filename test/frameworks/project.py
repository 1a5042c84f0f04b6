"""A reader's project: the files of the guide, and those that it assumes."""

import os
import re
import secrets
import shutil
import socket
import subprocess
import sys
import sysconfig
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
from helpers import PATIENCE, Program

HERE = Path(__file__).parent
GUIDE = (HERE / "../../docs/guides/python-frameworks.md").read_text()
SECTIONS = dict(re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", GUIDE, re.M | re.S))

WEB_SERVERS = {
    "Flask": "python -m gunicorn --preload --workers 2 --bind fd://{} wsgi",
    "FastAPI": "python -m uvicorn --no-access-log --fd {} app:app",
}


def read_commands(text):
    return "".join(re.findall(r"^```sh\n(.*?)^```", text, re.M | re.S)).splitlines()


def edit(source: str, changes: dict[str, str]) -> str:
    for old, new in changes.items():
        assert old in source, f"the page no longer has {old}"
        source = source.replace(old, new)
    return source


def read_files(section):
    files = dict(re.findall(r"`(\S+\.py)`:\n\n```python\n(.*?)^```", SECTIONS[section], re.M | re.S))
    assert len(files) == SECTIONS[section].count("```python"), "a block has no file name"
    return files


def create_database() -> str:
    """Return the URL of a new database on the server of frameworks_test.go."""
    name = f"shop_{secrets.token_hex(8)}"
    with psycopg.connect(os.environ["POSTGRES_URL"], autocommit=True) as server:
        server.execute(f"CREATE DATABASE {name}")
    return urlsplit(os.environ["POSTGRES_URL"])._replace(path=f"/{name}").geturl()


class Project:
    service = "store"
    migrate = "python models.py"

    def __init__(self, framework, directory, database_url, home=None):
        self._server = WEB_SERVERS[framework]
        self.worker = read_commands(SECTIONS[framework])[0]
        self.directory = directory
        self.path = f"{Path(sys.executable).parent}:{Path(shutil.which('flask')).parent}"
        self._started = []
        self._environment = {
            "PATH": self.path,
            "PYTHONPATH": sysconfig.get_path("purelib"),  # The program flask belongs to the base environment.
            "HOME": str(home or directory),
            "SEALMQ_DATABASE": database_url,
            "DATABASE_URL": re.sub(r"^\w+", "postgresql+psycopg", database_url),
        }
        shutil.copytree(HERE / "projects/sqlalchemy", directory, dirs_exist_ok=True)
        for name, source in read_files(framework).items():
            (directory / name).write_text(source)

    def find_handler(self):
        """Return the path of the file with the worker's handler."""
        (path,) = (path for path in self.directory.rglob("*.py") if "def bill(" in path.read_text())
        return path

    def run(self, command):
        """Run a line as a shell would, which remembers an export."""
        if exported := re.fullmatch(r"export (\w+)=(\S+)", command):
            self._environment[exported[1]] = exported[2]
        else:
            subprocess.run(command, shell=True, cwd=self.directory, env=self._environment, check=True)

    def start(self, name, command, **options):
        with open(self.directory / f"{name}.log", "a") as log:
            options |= {"cwd": self.directory, "env": self._environment, "stderr": log}
            self._started.append(Program(["/bin/sh", "-c", f"exec /usr/bin/env {command}"], **options))
        return self._started[-1]

    def start_cluster(self, name, command):
        """Wait for the last line of `sealmq dev`, as a reader would."""
        nodes = self.start(name, command)
        while "In another terminal" not in nodes.read():
            pass
        return nodes

    def read_log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def start_web_server(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self._url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            command = f"SEALMQ_CONTEXT={self.service}.creds {self._server.format(listener.fileno())}"
            self.start("web", command, pass_fds=[listener.fileno()])

    def post(self, path, limit=PATIENCE):
        """Return the status of the answer."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(self._url + path, b"", limit) as answer:
                return answer.status
        except urllib.error.HTTPError as error:
            return error.code

    def close(self):
        for program in self._started:
            program.kill_group()
            program.wait()
        for log in self.directory.glob("*.log"):  # pytest shows this after a failure.
            print(f"--- {log.name}\n{log.read_text()[-5000:]}")
