"""Runs other people's applications unchanged. make test-django-versions installs them from libraries.txt."""

import importlib.util
import shutil

import pytest
from helpers import eventually, is_empty

from conftest import SERVER, TASKS, read_blocks

pytestmark = pytest.mark.skipif(not importlib.util.find_spec("wagtail"), reason="only the release target has Wagtail")

PUBLISH = """
from django.contrib.auth.models import User
from django.test import Client
from home.models import HomePage
client = Client(headers={"host": "localhost"})
client.force_login(User.objects.create_superuser("ann"))
page = {"title": "Marmalade recipes", "slug": "marmalade", "action-publish": "action-publish"}
answer = client.post(f"/admin/pages/add/home/homepage/{HomePage.objects.get().id}/", page)
assert answer.status_code == 302, answer
"""
SEARCH = """
from django.test import Client
print(Client(headers={"host": "localhost"}).get("/search/?query=marmalade").text)
"""


def test_wagtail_publishes_and_finds_a_page(project, mq):
    for name in ("mysite", "shop"):
        shutil.rmtree(project.directory / name)
    (project.directory / "manage.py").unlink()
    project.run("python -m wagtail.bin.wagtail start mysite .")
    database = {"HOST": SERVER.hostname, "PORT": SERVER.port, "USER": SERVER.username, "PASSWORD": SERVER.password}
    database |= {"ENGINE": "django.db.backends.postgresql", "NAME": project.name}
    settings = f"DATABASES = {{'default': {database!r}}}\nINSTALLED_APPS += ['django.contrib.postgres']"
    project.add("mysite/settings/dev.py", f"{settings}\nINSTALLED_APPS += ['sealmq.django']\n{TASKS}")
    project.manage("migrate")
    project.run("python manage.py shell", PUBLISH)
    assert "/marmalade/" not in project.run("python manage.py shell", SEARCH)

    project.start_worker()
    eventually(lambda: project.ask("SELECT count(*) FROM sealmq.outbox") == 0 and is_empty(mq, "shop.default"))
    assert mq.show_mailbox("shop.default").dead == 0, project.read_log()
    assert "/marmalade/" in project.run("python manage.py shell", SEARCH)
    assert "OK" in project.manage("test home")


def test_a_scheduler_enqueues_by_cron(project, mq):
    (source,) = (block for block in read_blocks("reference/django.md", "python") if "@cron" in block)
    project.install("INSTALLED_APPS += ['crontask']")
    project.add("shop/tasks.py", source.replace('"0 3 * * *"', '"* * * * *"'))
    project.manage("migrate")
    worker = project.start_worker()
    project.start("python manage.py crontask --no-heartbeat")
    assert worker.lines.get(timeout=180) == "good night"
