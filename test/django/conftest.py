"""A project as Django creates it, with its own database."""

import importlib.util
import os
import re
import secrets
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import asgiref
import django
import psycopg
import pytest
from helpers import Program
from sealmq.testing import Cluster

HERE = Path(__file__).parent
SERVER = urlsplit(os.environ["POSTGRES_URL"])
HAS_TASKS = django.VERSION >= (6, 0)
needs_tasks = pytest.mark.skipif(not HAS_TASKS, reason="tasks need Django 6.0")

TASKS = 'TASKS = {"default": {"BACKEND": "sealmq.django.tasks.Backend", "OPTIONS": {"PREFIX": "shop."}}}'


def pytest_terminal_summary(terminalreporter):
    terminalreporter.write_line(f"Django {django.__version__}, asgiref {asgiref.__version__}")


def read_blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", (HERE / "../../docs" / page).read_text(), re.M | re.S)


class Project:
    def __init__(self, directory, template):
        self.directory = directory
        self.name = f"shop_{secrets.token_hex(8)}"
        self.environment = {
            "PATH": f"{Path(sys.executable).parent}:{os.defpath}",
            "HOME": str(directory),
            "PYTHONUNBUFFERED": "1",
        }
        self._started = []
        with psycopg.connect(SERVER.geturl(), autocommit=True) as server:
            server.execute(f"CREATE DATABASE {self.name}")
        self.url = SERVER._replace(path=f"/{self.name}").geturl()
        self.database = psycopg.connect(self.url, autocommit=True)
        shutil.copytree(template, directory, dirs_exist_ok=True)
        self.configure(f"DATABASES['default']['NAME'] = {self.name!r}")

    def add(self, name, source):
        (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
        with open(self.directory / name, "a") as file:
            file.write(f"\n{source}\n")

    def configure(self, source):
        self.add("mysite/settings.py", source)

    def install(self, settings=""):
        """Add the application, and the code of the folder shop."""
        shutil.copytree(HERE / "shop", self.directory / "shop", dirs_exist_ok=True)
        self.configure(f"INSTALLED_APPS += ['sealmq.django']\nSEALMQ = {{}}\n{TASKS if HAS_TASKS else ''}\n{settings}")

    def attempt(self, command, stdin=None):
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "input": stdin}
        return subprocess.run(command, shell=True, cwd=self.directory, env=self.environment, timeout=300, **options)

    def run(self, command, stdin=None):
        done = self.attempt(command, stdin)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def manage(self, arguments):
        return self.run(f"python manage.py {arguments}")

    def refuse(self, arguments):
        done = self.attempt(f"python manage.py {arguments}")
        assert done.returncode != 0, done.stdout
        return done.stdout

    def execute(self, source):
        setup = "import os, django; os.environ['DJANGO_SETTINGS_MODULE'] = 'mysite.settings'; django.setup()"
        return self.run("python -", f"{setup}\n{source}")

    def start(self, command):
        with open(self.directory / "log", "a") as log:
            options = {"cwd": self.directory, "env": self.environment, "stderr": log}
            self._started.append(Program(["/bin/sh", "-c", f"exec {command}"], **options))
        return self._started[-1]

    def start_worker(self, flags=""):
        worker = self.start(f"python manage.py sealmq_worker {flags}")
        assert worker.read().startswith("working on ")
        return worker

    def start_relay(self):
        return self.start("python manage.py sealmq_outbox relay")

    def read_log(self):
        return (self.directory / "log").read_text() if self._started else ""

    def ask(self, query):
        return self.database.execute(query).fetchone()[0]

    def list_notes(self):
        return self.ask("SELECT coalesce(array_agg(text ORDER BY id), '{}') FROM shop_note")

    def list_states(self):
        return self.ask("SELECT coalesce(array_agg(state::text ORDER BY enqueued_at), '{}') FROM sealmq_task")

    def close(self):
        for program in self._started:
            program.kill_group()
            program.wait()
        self.database.close()
        print(self.read_log()[-8000:])  # pytest shows this after a failure.


@pytest.fixture(scope="session")
def template(tmp_path_factory):
    directory = tmp_path_factory.mktemp("template")

    def run(*arguments):
        subprocess.run([sys.executable, *arguments], cwd=directory, check=True)

    run("-m", "django", "startproject", "mysite", ".")
    run("manage.py", "startapp", "shop")
    database = {"HOST": SERVER.hostname, "PORT": SERVER.port, "USER": SERVER.username, "PASSWORD": SERVER.password}
    with open(directory / "mysite/settings.py", "a") as settings:
        if importlib.util.find_spec("psycopg2"):  # Django prefers psycopg 3, which these tests need themselves.
            settings.write("import sys\nsys.modules['psycopg'] = None\n")
        database |= {"ENGINE": "django.db.backends.postgresql", "NAME": SERVER.path[1:]}
        settings.write(f"INSTALLED_APPS = ['shop']\nMIDDLEWARE = []\nDATABASES = {{'default': {database!r}}}\n")
    (directory / "mysite/urls.py").write_text("urlpatterns = []\n")
    shutil.copy(HERE / "shop/models.py", directory / "shop")
    run("manage.py", "makemigrations")
    return directory


@pytest.fixture
def project(tmp_path, template):
    created = Project(tmp_path, template)
    yield created
    created.close()


@pytest.fixture
def cluster():
    with Cluster() as started:
        yield started


@pytest.fixture
def mq(project, cluster):
    """A client of the project's service, whose credentials are in the environment as in production."""
    client = cluster.connect("shop", owns=["shop.>"])
    project.environment["SEALMQ_CREDENTIALS"] = cluster.add_service("shop").read_text()
    return client
