"""A project that follows the manual of the last release keeps working with the application."""

import pytest
from helpers import eventually, is_empty

from conftest import HERE, needs_tasks

SETTINGS = """
SEALMQ = {
    "AROUND": "contextlib.nullcontext",
    "CREDENTIALS": "shop.creds",
    "DATABASE": "default",
    "HANDLERS": {"shop.orders": "builtins.print"},
    "RELAY_DATABASE": {"NAME": "shop"},
    "SCHEMA": "queue",
    "TRACING": False,
}
"""

OPTIONS = """
import datetime
TASKS["default"]["OPTIONS"] = {"PREFIX": "shop.", "SENDERS": ["billing"], "TTL": datetime.timedelta(days=1)}
TASKS["default"]["OPTIONS"] |= {"KEEP": datetime.timedelta(days=90), "RECORDS": True, "RETURN_VALUES": True}
"""

TASK = """
from django.tasks import task
from sealmq import NeverAgain
from sealmq.django.tasks import once
from .models import Note

@task
@once
def join(first, second):
    Note.objects.create(text=first + second)

@task
def divide(first, second):
    if not second:
        raise NeverAgain("nothing can be divided by zero")
    return {"quotient": first / second}
"""

WAITING_TASK = (
    '{"id":"5d0c1e0e6c6b4d7c9d3f0a1b2c3d4e5f","task":"shop.released.join","args":["0.7"],"kwargs":{"second":".0"},'
    '"priority":0,"enqueued_at":"2027-01-05T03:00:00+00:00","run_after":null}'
)

# These two are as 0.8.0 stores them.
RECORDED_TASK = (
    '{"database":"%s","id":"%s","task":"shop.released.join","args":["%s"],"kwargs":{"second":".0"},'
    '"priority":0,"enqueued_at":"2027-01-09T03:00:00+00:00","run_after":null,"queue":"mail"}'
)

RECORD = """
INSERT INTO sealmq_task (id, path, mailbox, queue, state, priority, enqueued_at, due_at, changed_at, attempts,
    worker_ids, errors, wants_retry)
VALUES (%s, 'shop.released.join', 'shop.default', 'mail', %s, 0, now(), now(), now(), 0, '[]', '[]', false)
"""


def test_the_settings_and_the_migration_stay(project):
    project.install(SETTINGS)
    project.manage("check")
    assert "0001_initial" in project.manage("showmigrations sealmq")


@pytest.mark.parametrize(
    "line",
    [
        "sealmq_worker a b --concurrency 2 --time-limit 1.5 --grace 1.5 --no-relay --reload",
        "sealmq_outbox relay --keep 1d",
        "sealmq_prune --days 90",
        "sealmq_resend",
        "sealmq_status a b --max-age 60",
    ],
)
def test_the_commands_keep_their_flags(project, line):
    project.install()
    command, *arguments = line.split()
    project.execute(
        "from django.core.management import load_command_class\n"
        f"load_command_class('sealmq.django', {command!r}).create_parser('', '').parse_args({arguments})"
    )


@needs_tasks
def test_its_tables_migrate_and_only_its_unfinished_tasks_run(project, mq):
    def encode_task(name):
        return WAITING_TASK.replace('"0.7"', f'"{name}"')

    project.manage("migrate")
    project.install(OPTIONS)
    project.add("shop/released.py", TASK)
    tables, _ = (HERE / "../../outbox/testdata/0.7.0.sql").read_text().split("GRANT", 1)
    project.database.execute(tables)
    project.database.execute("INSERT INTO django_migrations VALUES (DEFAULT, 'sealmq', '0001_initial', now())")
    mq.ensure_mailbox("shop.default")
    mq.send("shop.default", encode_task("dead"))
    mq.receive("shop.default", wait=60)[0].nack(final=True)
    finished = mq.send("shop.default", encode_task("finished"))
    project.database.execute("INSERT INTO sealmq.inbox VALUES (%s)", [f"shop.default shop {finished.id}"])
    mq.send("shop.default", encode_task("sent"))
    row = [encode_task("unsent").encode()]
    project.database.execute("INSERT INTO sealmq.outbox (destination, body) VALUES ('shop.default', %s)", row)

    output = project.manage("migrate")
    assert "sealmq.0002" in output and "sealmq.0003" in output and "sealmq.0001" not in output
    project.start_worker()
    eventually(lambda: sorted(project.list_states()) == ["dead", *["successful"] * 3] and is_empty(mq, "shop.default"))
    assert sorted(project.list_notes()) == ["sent.0", "unsent.0"]


def restore_records(project, options=""):
    """Give the project the tables of 0.8.0, with two tasks that have ended, and migrate them.

    The file is the output of `pg_dump --no-owner --column-inserts -t 'public.sealmq_*'`, without its comments, its
    settings and the directories in its traceback.
    """
    project.manage("migrate")
    project.install(OPTIONS + options)
    project.add("shop/released.py", TASK)
    outbox, _ = (HERE / "../../outbox/testdata/0.8.0.sql").read_text().split("\nGRANT", 1)
    project.database.execute(outbox + (HERE / "testdata/0.8.0.sql").read_text())
    for name in ["0001_initial", "0002_outbox_version_2", "0003_records"]:
        project.database.execute("INSERT INTO django_migrations VALUES (DEFAULT, 'sealmq', %s, now())", [name])
    project.manage("migrate")


@needs_tasks
def test_its_records_have_their_results(project):
    restore_records(project)
    project.execute(
        "from shop.released import divide\n"
        "assert divide.get_result('e868e3e80279493f820a256c66dbfbb5').return_value == {'quotient': 0.5}\n"
        "failed = divide.get_result('2d58e8b346904e859f2129bc7113ebdd')\n"
        "assert (failed.status, failed.attempts) == ('FAILED', 1)\n"
        "assert failed.errors[0].exception_class.__name__ == 'NeverAgain'"
    )


@needs_tasks
def test_its_records_decide_which_tasks_run(project, mq):
    restore_records(project, 'TASKS["default"]["QUEUES"] = []')
    database = project.ask("SELECT identity FROM sealmq_database").hex
    project.database.execute("DELETE FROM sealmq_task")  # Their times are fixed, so a worker may prune them.
    mq.ensure_mailbox("shop.default")
    for number, state in enumerate(["successful", "cancelled", "ready"]):
        task = f"{number:032x}"
        project.database.execute(RECORD, [task, state])
        mq.send("shop.default", RECORDED_TASK % (database, task, state))
    mq.send("shop.default", RECORDED_TASK % ("f" * 32, "f" * 32, "foreign"))

    project.start_worker()
    ended = ["cancelled", *["successful"] * 3]
    eventually(lambda: sorted(project.list_states()) == ended and is_empty(mq, "shop.default"))
    assert sorted(project.list_notes()) == ["foreign.0", "ready.0"]
    assert project.ask("SELECT array_agg(queue) FROM sealmq_task") == ["mail"] * 4
