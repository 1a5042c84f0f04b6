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
from sealmq.django.tasks import once
from .models import Note

@task
@once
def join(first, second):
    Note.objects.create(text=first + second)
"""

WAITING_TASK = (
    '{"id":"5d0c1e0e6c6b4d7c9d3f0a1b2c3d4e5f","task":"shop.released.join","args":["0.7"],"kwargs":{"second":".0"},'
    '"priority":0,"enqueued_at":"2027-01-05T03:00:00+00:00","run_after":null}'
)

# These two are as 0.8.0 stores them.
RECORDED_TASK = (
    '{"database":"%s","id":"%s","task":"shop.released.join","args":["%s"],"kwargs":{"second":".0"},'
    '"priority":0,"enqueued_at":"2027-01-09T03:00:00+00:00","run_after":null}'
)

RECORD = """
INSERT INTO sealmq_task
    (id, path, mailbox, state, priority, enqueued_at, due_at, changed_at, attempts, worker_ids, errors, wants_retry)
VALUES (%s, 'shop.released.join', 'shop.default', %s, 0, now(), now(), now(), 0, '[]', '[]', false)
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


@needs_tasks
def test_its_records_decide_which_tasks_run(project, mq):
    project.install(OPTIONS)
    project.add("shop/released.py", TASK)
    project.manage("migrate sealmq 0003_records")
    database = "0123456789abcdef0123456789abcdef"
    project.database.execute("UPDATE sealmq_database SET identity = %s", [database])
    mq.ensure_mailbox("shop.default")
    for number, state in enumerate(["successful", "cancelled", "ready"]):
        task = f"{number:032x}"
        project.database.execute(RECORD, [task, state])
        mq.send("shop.default", RECORDED_TASK % (database, task, state))

    project.manage("migrate")
    project.start_worker()
    ended = ["cancelled", "successful", "successful"]
    eventually(lambda: sorted(project.list_states()) == ended and is_empty(mq, "shop.default"))
    assert project.list_notes() == ["ready.0"]
