"""Tests what the worker's process does beside its jobs, and the projects in which it must find them."""

import importlib.util
import json
import signal

import pytest
from helpers import PATIENCE, eventually, is_empty

from conftest import needs_tasks

BOX = "shop.default"
RELAYS = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'sealmq outbox'"
HOLDER = "SELECT holder FROM sealmq.outbox_state"


def send_call(mq, task, *args):
    times = {"enqueued_at": "2027-01-01T00:00:00+00:00", "run_after": None}
    mq.send(BOX, json.dumps({"id": "1", "task": task, "args": args, "kwargs": {}, "priority": 0} | times))


def define_task(name, decorator="task", origin="django.tasks"):
    imports = f"from {origin} import {decorator}\nfrom shop.models import Note"
    return f"{imports}\n@{decorator}\ndef {name}():\n    Note.objects.create(text={name!r})"


@needs_tasks
def test_tasks_run_wherever_a_project_has_or_had_them(project, mq):
    project.install()
    project.manage("migrate")
    project.add("mysite/tasks.py", define_task("of_site"))
    project.add("library/__init__.py", "")
    project.add("library/base.py", "import django.tasks\ndef job(function): return django.tasks.task(function)")
    project.add("library/spaces/inner/work.py", define_task("of_library", "job", "...base"))
    project.add("library/mail.py", "from django import tasks\nfrom shop.models import Note\nclass Mailer:")
    project.add("library/mail.py", "    @tasks.task(priority=1)\n    def send(): Note.objects.create(text='of_class')")
    for name in ("moved", "renamed"):
        project.add("shop/old.py", define_task(name))
    project.add("former.py", define_task("adopted"))
    project.execute("""
import former, library.mail, library.spaces.inner.work, mysite.tasks, shop.old
for task in (former.adopted, library.mail.Mailer.send, library.spaces.inner.work.of_library, mysite.tasks.of_site,
             shop.old.moved, shop.old.renamed):
    task.enqueue()
""")
    project.add("shop/new.py", define_task("moved") + "\n" + define_task("adopted"))
    (project.directory / "former.py").write_text('"""It has moved."""\nfrom shop.new import adopted')
    (project.directory / "shop/old.py").write_text(f"from .new import moved\n{define_task('new')}\nrenamed = new")

    mark = "open('imported', 'w')"
    project.add("script.py", f"from shop.new import moved\n{mark}")
    project.add("wrapped.py", f"import functools\nfrom django.db.transaction import atomic\n{mark}")
    project.add("wrapped.py", "@atomic\n@functools.cache\ndef run(): pass")
    project.add("package/__init__.py", mark)
    project.add("package/module.py", "def run(): pass")
    project.add("forwards.py", "from script import moved")
    refused = ["script.moved", "wrapped.run", "package.module.run", "package.absent.run", "forwards.moved", "this.s"]
    mq.ensure_mailbox(BOX, failures=1)
    for path in refused:
        send_call(mq, path)

    project.start_worker()
    eventually(lambda: len(project.list_notes()) + mq.show_mailbox(BOX).dead == 6 + len(refused))
    assert sorted(project.list_notes()) == ["adopted", "moved", "new", "of_class", "of_library", "of_site"]
    assert not (project.directory / "imported").exists()


@needs_tasks
def test_tests_run_on_sqlite_with_a_backend_of_django(project):
    project.install("""
DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'db'}}
TASKS = {'default': {'BACKEND': 'django.tasks.backends.immediate.ImmediateBackend'}}
SEALMQ['HANDLERS'] = {'shop.counts': 'shop.counters.count'}
""")
    project.add("shop/tests.py", "from django.test import TransactionTestCase\nfrom shop.tasks import *")
    project.add("shop/tests.py", "class Tests(TransactionTestCase):\n    def test(self): beget_once.enqueue('a')")
    project.add("shop/tests.py", "    def test_note(self): note.enqueue('a'); assert Note.objects.count() == 1")
    assert "Ran 2 tests" in project.manage("test shop.tests")


MIGRATION = """
from django.db import migrations
from shop.tasks import note
class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial"), ("sealmq", "0003_records")]
    operations = [migrations.RunPython(lambda *_: note.enqueue("migrated"))]
"""


@needs_tasks
@pytest.mark.skipif(importlib.util.find_spec("psycopg2") is not None, reason="only psycopg 3 has pools")
def test_a_task_of_a_migration_gets_the_pool_beside_slow_tasks(project, mq):
    project.install("DATABASES['default']['OPTIONS'] = {'pool': {'min_size': 1}}")
    project.add("shop/tasks.py", "@task\ndef rest(): os.write(1, b'resting\\n'); time.sleep(600)")
    project.add("shop/migrations/0002_note.py", MIGRATION)
    project.manage("migrate")
    worker = project.start_worker("--no-relay")
    for _ in range(3):
        send_call(mq, "shop.tasks.rest")
        assert worker.read() == "resting"
    project.start_relay()
    eventually(lambda: project.list_notes() == ["migrated"])


SALES = """
DATABASES['sales'] = {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'sales'}
class Router:
    def db_for_write(self, model, **hints): return 'sales' if model.__name__ == 'Invoice' else None
    db_for_read = db_for_write
DATABASE_ROUTERS = [Router()]
"""
BILLING = """
from django.db import transaction
from django.tasks import task
from sealmq.django.tasks import once
from shop.models import Invoice, Note

@task
@once
def bill(): Invoice.objects.create(order_id=1)

@task
@once
def count():
    Note.objects.create(text=Invoice.objects.count())
    transaction.on_commit(lambda: Invoice.objects.create(order_id=2))
"""


@needs_tasks
def test_a_promise_across_two_databases_is_refused(project, mq):
    project.install(SALES)
    project.add("shop/billing.py", BILLING)
    project.manage("migrate")
    project.manage("migrate --database sales")
    project.execute("""
import pytest, sealmq
from django.db import connections, transaction
from shop.billing import bill, count
def refuse():
    with pytest.raises(sealmq.ConfigError, match="cannot join the transaction of the database 'sales'"):
        bill.enqueue()

with transaction.atomic("sales"):
    refuse()
    with transaction.atomic():
        refuse()
    transaction.on_commit(count.enqueue, using="sales")
for db in connections.all():
    db.settings_dict["ATOMIC_REQUESTS"] = True
with transaction.atomic("sales"), transaction.atomic():
    bill.enqueue()
    with transaction.atomic("sales"):
        refuse()
""")
    mq.ensure_mailbox(BOX, failures=1)
    project.start_worker()
    eventually(lambda: project.list_notes() and mq.show_mailbox(BOX).dead and is_empty(mq, BOX))
    assert ["a write to the database 'sales'" in letter.last_error for letter in mq.dead_letters(BOX)] == [True]
    assert project.execute("from shop.models import *; print(Invoice.objects.get().order_id)") == "2\n"


def start_handling(project, flags=""):
    project.add("shop/handlers.py", "import time\ndef show(message):\n    print(message.text())")
    project.add("shop/handlers.py", "    time.sleep(600 * (message.text() == 'hang'))")
    project.configure("SEALMQ['HANDLERS'] = {'shop.texts': 'shop.handlers.show'}")
    return project.start_worker(f"shop.texts {flags}")


def send_row(project, text):
    project.database.execute(f"INSERT INTO sealmq.outbox (destination, body) VALUES ('shop.texts', '{text}')")


@pytest.mark.parametrize("end", ["stop", "kill", "time limit"])
def test_the_relay_lives_as_long_as_its_worker(project, mq, end):
    project.install("DATABASES['default']['OPTIONS'] = {'application_name': 'shop'}")
    project.environment["PGAPPNAME"] = "shop"
    project.manage("migrate")
    worker = start_handling(project, "--time-limit 1" if end == "time limit" else "")
    project.database.execute("""INSERT INTO sealmq.outbox (destination, body)
        SELECT 'shop.absent' || n, '' FROM generate_series(1, 20) AS n""")
    send_row(project, "hang" if end == "time limit" else "hello")
    assert worker.read() in ("hang", "hello")
    if end != "time limit":
        eventually(lambda: project.ask("SELECT count(problem) FROM sealmq.outbox") == 20)
        assert project.ask(f"SELECT count(*) {RELAYS}") in (1, 2)
        worker.send_signal(signal.SIGTERM if end == "stop" else signal.SIGKILL)
    assert worker.wait(PATIENCE) == {"stop": 0, "kill": -9, "time limit": 1}[end]
    eventually(lambda: project.ask(HOLDER) is None and project.ask(f"SELECT count(*) {RELAYS}") == 0)
    assert "started again" not in project.read_log()


def test_jobs_run_while_the_relay_fails_and_a_separate_relay_takes_over(project, mq):
    project.install()
    worker = start_handling(project)
    eventually(lambda: "the worker's relay has exited" in project.read_log())
    mq.send("shop.texts", "without tables")
    assert worker.read() == "without tables"
    project.manage("migrate")
    send_row(project, "embedded")
    assert worker.read() == "embedded"

    embedded = project.ask(HOLDER)
    separate = project.start("python manage.py sealmq_outbox relay --keep 30d")
    eventually(lambda: project.ask(HOLDER) not in (embedded, None))
    separate.terminate()
    eventually(lambda: project.ask(HOLDER) == embedded)
    assert project.ask("SELECT history->'flags'->'keep_ns' FROM sealmq.outbox_state") == 30 * 86400 * 10**9


def test_a_worker_reloads_changed_code(project, mq):
    project.install()
    worker = start_handling(project, "--reload --no-relay")
    mq.send("shop.texts", "first")
    assert worker.read() == "first"
    project.add("shop/handlers.py", "def show(message): print('new', message.text())")
    assert worker.read() == "working on shop.texts"
    mq.send("shop.texts", "second")
    assert worker.read() == "new second"
    worker.terminate()
    assert worker.wait(PATIENCE) == 0
