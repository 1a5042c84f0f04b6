"""Tests the backend for django.tasks with its worker, its relay and a cluster."""

import json
import time

import psycopg
import pytest
import sealmq
from helpers import PATIENCE, eventually, is_empty

from conftest import SERVER, needs_tasks

pytestmark = needs_tasks
BOX = "shop.default"
IMPORTS = """
from datetime import timedelta
import pytest
from django.db import transaction
from django.tasks import task
from django.tasks.exceptions import InvalidTask
from django.utils import timezone
from shop.tasks import *
"""


@pytest.fixture
def project(project):
    project.install("TASKS['default']['QUEUES'] = ['default', 'mails']")
    project.manage("migrate")
    return project


def await_notes(project, mq, count):
    eventually(lambda: len(project.list_notes()) >= count and is_empty(mq, BOX))
    return project.list_notes()


def encode_call(task, *args, **changes):
    times = {"enqueued_at": "2027-01-01T00:00:00+00:00", "run_after": None}
    return json.dumps({"id": "1", "task": task, "args": args, "kwargs": {}, "priority": 0} | times | changes)


def test_enqueue_follows_its_transaction_and_refuses_what_cannot_run(project):
    project.add("outside.py", "task = __import__('django.tasks').tasks.task\n@task\ndef stray(): pass")
    project.execute(f"""{IMPORTS}
import outside
with pytest.raises(ZeroDivisionError), transaction.atomic():
    note.enqueue("undone")
    1 / 0
with pytest.raises(InvalidTask, match="Move it to an application"):
    outside.stray.enqueue()
note.using(run_after=timezone.now() + timedelta(days=6, hours=11), queue_name="mails").enqueue("later")
""")
    rows = project.database.execute("SELECT destination, round(extract(epoch FROM delay) / 3600) FROM sealmq.outbox")
    assert rows.fetchall() == [("shop.mails", 155)]
    assert project.list_states() == ["ready"]


def test_refused_arguments_leave_the_transaction_intact(project):
    project.execute(f"""{IMPORTS}
import traceback

def nest(depth):
    value = "secret"
    for level in range(depth):
        value = [value] if level % 2 else {{"key": value}}
    return value

circle = []
circle.append(circle)
refused = {{
    "the limit is 1048576": ["secret" * 200_000, "я" * 524_288],
    "more than 256 levels": [nest(257), nest(5000), circle],
    "not JSON": [{{"secret"}}, b"secret\\xff", float("nan"), {{(1, 2): "secret"}}, 10**5000],
}}
with transaction.atomic():
    for cause, values in refused.items():
        for value in values:
            with pytest.raises(InvalidTask, match=cause) as raised:
                note.enqueue(text=value)
            assert "secret" not in "".join(traceback.format_exception(raised.value))
    with pytest.raises(TypeError, match="Unsupported type"):  # So it is with Django's own backends.
        note.enqueue(timezone.now())
    Note.objects.create(text="stored")
    for value in ("я" * 500_000, "\\\\\\udcff\\0", nest(256)):
        note.enqueue(value)
""")
    assert project.list_notes() == ["stored"]
    bodies = project.ask("SELECT array_agg(convert_from(body, 'UTF8') ORDER BY id) FROM sealmq.outbox")
    assert [json.loads(body)["args"] for body in bodies[:2]] == [["я" * 500_000], ["\\\udcff\0"]]
    assert len(bodies) == len(project.list_states()) == 3


def test_priorities_delays_and_scopes(project, mq):
    mq.ensure_mailbox(BOX, ttl="1d")
    project.execute(f"""{IMPORTS}
for priority in (-1, 0, 1, 50):
    note.using(priority=priority, run_after=timezone.now() - timedelta(days=1)).enqueue(text=str(priority))
""")
    project.start_relay()
    eventually(lambda: mq.show_mailbox(BOX).ready == 4)
    project.start_worker("--concurrency 1")
    assert await_notes(project, mq, 4) == ["50", "1", "0", "-1"]
    assert mq.show_mailbox("shop.mails").settings["retry_order"] == "turns"

    project.execute(f"""{IMPORTS}
switch_language.enqueue()
switch_language.enqueue()
lose_connection.enqueue()
note_async.enqueue("async ü")
""")
    expected = ["language en-us", "language en-us", "lost", "async ü", "after async ü"]
    assert await_notes(project, mq, 9)[4:] == expected
    assert project.list_states() == ["successful"] * 9

    began = time.time()
    project.execute(f"{IMPORTS}note.using(run_after=timezone.now() + timedelta(seconds=4)).enqueue('due')")
    assert await_notes(project, mq, 10)[9:] == ["due"]
    assert time.time() - began > 4


def test_retries_count_attempts_and_send_signals(project, mq):
    mq.ensure_mailbox(BOX, backoff=0.1)
    project.start_relay()
    worker = project.start_worker()
    enqueued, task_id = project.execute(f"{IMPORTS}print(stumble.enqueue().id)").split()
    assert await_notes(project, mq, 3) == [f"attempt {n} False {task_id}" for n in (1, 2, 3)]
    signals = [enqueued] + [worker.read() for _ in range(6)]
    later = ["FAILED", "RUNNING", "READY", "RUNNING", "SUCCESSFUL"]
    assert signals == ["READY", "RUNNING", *(f"{status} builtins.ValueError" for status in later)]
    assert "the first attempt fails" in project.read_log()


def test_only_tasks_of_known_senders_and_applications_run(project, cluster, mq):
    project.configure("TASKS['default']['OPTIONS']['SENDERS'] = ['partner']")
    for name in ("outside.py", "shop/__main__.py"):
        project.add(name, "open('imported', 'w')")
    mq.ensure_mailbox(BOX, failures=2, backoff=0.1)
    for sender in ("partner", "stranger"):
        cluster.connect(sender, sends=[BOX]).send(BOX, encode_call("shop.tasks.note", sender))
    malformed = ["secret", "[]", "[" * 100_000, b"\xff", encode_call(17), encode_call("shop.tasks.note", priority=101)]
    unknown = ["outside.task", "os.system", "shop.tasks.beget", "shop.absent.task", "shop.__main__.task"]
    mq.send_batch(BOX, malformed + [encode_call(name, "secret") for name in unknown])
    project.start_worker()
    assert await_notes(project, mq, 1) == ["partner"]
    dead = sorted(mq.dead_letters(BOX), key=lambda letter: letter.seq)
    assert [letter.attempts for letter in dead] == [1] * (1 + len(malformed)) + [2] * len(unknown)
    assert "stranger is not among" in dead[0].last_error
    assert not (project.directory / "imported").exists()
    assert "secret" not in project.read_log()


def test_an_exit_or_an_open_transaction_fails_only_its_task(project, mq):
    project.configure("DATABASES['default']['CONN_MAX_AGE'] = None")
    mq.ensure_mailbox(BOX, failures=1)
    bad = [encode_call("shop.tasks.misbehave", how) for how in ("atomic", "begin", "manual", "exit")]
    bad.append(encode_call("shop.tasks.misbehave_once", "atomic"))
    good = encode_call("shop.tasks.note", "good")
    mq.send_batch(BOX, [body for call in bad for body in (call, good)])
    mq.send(BOX, encode_call("shop.tasks.misbehave", "committed"))
    worker = project.start_worker("--concurrency 1")
    eventually(lambda: is_empty(mq, BOX) or worker.poll() is not None)
    assert project.list_notes() == ["good"] * len(bad) + ["committed"]
    assert project.ask("SELECT count(*) FROM sealmq.inbox") == len(bad) + 1
    assert [letter.last_error.startswith("RuntimeError: the ") for letter in mq.dead_letters(BOX)] == [True] * len(bad)


def test_tasks_wait_for_their_inbox_without_failing(project, mq):
    def count_postponements(cause):
        return sum("postponed" in line and cause in line for line in project.read_log().splitlines())

    def postpone_tasks(cause):
        eventually(lambda: count_postponements(cause) >= 2 and mq.show_mailbox(BOX).leased == 0)
        assert mq.show_mailbox(BOX).delayed == 2

    mq.ensure_mailbox(BOX, failures=1)
    mq.send_batch(BOX, [encode_call(f"shop.tasks.{name}", "secret") for name in ("note", "beget_once")])
    with psycopg.connect(SERVER.geturl(), autocommit=True) as server:
        server.execute(f"ALTER DATABASE {project.name} ALLOW_CONNECTIONS false")
        project.start_worker("--no-relay")
        postpone_tasks("not currently accepting connections")
        project.database.execute("ALTER TABLE sealmq.inbox RENAME TO absent")
        server.execute(f"ALTER DATABASE {project.name} ALLOW_CONNECTIONS true")
    retry = f"sealmq mailbox retry {BOX} --all"
    project.run(retry)
    postpone_tasks("manage.py migrate")
    project.database.execute("ALTER TABLE sealmq.absent RENAME TO inbox")
    project.run(retry)
    assert await_notes(project, mq, 2) == ["secret"] * 2
    assert "secret" not in project.read_log()


def test_another_task_under_a_known_key_becomes_a_dead_letter(project, mq):
    mq.ensure_mailbox(BOX)
    mq.send(BOX, encode_call("shop.tasks.note", "first"), idempotency_key="first")
    for name in ("note", "beget_once"):
        sent = mq.send(BOX, encode_call(f"shop.tasks.{name}", "second"), idempotency_key=name)
        project.database.execute(f"""INSERT INTO sealmq.inbox
            VALUES ('{BOX} shop {sent.id}'), ('{BOX} shop {sent.id} {"a" * 32}')""")
    project.start_worker()
    eventually(lambda: mq.show_mailbox(BOX).dead == 2 and project.ask("SELECT count(*) FROM sealmq.inbox") == 6)
    assert [letter.last_error.startswith("id_conflict") for letter in mq.dead_letters(BOX)] == [True, True]
    assert project.list_notes() == ["first"]


def test_what_a_crash_repeats(project, mq):
    mq.ensure_mailbox(BOX, lease=2, backoff=0.1)
    (project.directory / "hold").touch()
    project.execute(f"{IMPORTS}beget_plainly.enqueue('plain'); beget_once.enqueue('once')")
    project.start_relay()
    worker = project.start_worker()
    assert {worker.read(), worker.read()} == {"begun plain", "begun once"}
    eventually(lambda: "successful" in project.list_states())
    worker.kill_group()
    (project.directory / "hold").unlink()
    project.start_worker()
    assert sorted(await_notes(project, mq, 6)) == ["child of once", *["child of plain"] * 2, "once", "plain", "plain"]
    lost = "SELECT array_agg(attempts) FROM sealmq_task WHERE errors::text LIKE '%.WorkerLost%'"
    assert project.ask(lost) == [2, 2]


def test_a_restore_repeats_no_task_and_loses_none(project):
    def operate(tree, arguments):
        return project.run(f"sealmq --context {tree}/context.toml {arguments}")

    def start_node(tree):
        node = project.start(f"sealmq server --config {tree}/nodes/n1/config.toml")
        assert node.read().startswith("ready")
        return node

    project.run("sealmq init --out first --nodes 1 --port 0")
    node = start_node("first")
    operate("first", "service add shop --owns 'shop.>' --out shop.creds")
    project.environment["SEALMQ_CONTEXT"] = "shop.creds"
    project.run("umask 077; echo a passphrase for this test only >kit.pass")
    for arguments in ("key new ann.key", "key new bob.key", "init --to $PWD/backups --recipient ann.key.pub"):
        further = " --recipient bob.key.pub --every off" if "init" in arguments else ""
        operate("first", f"backup {arguments}{further}")
    with sealmq.connect(project.directory / "shop.creds") as mq:
        mq.ensure_mailbox(BOX)
        mq.ensure_mailbox("shop.mails")
        # The backup has two parents. It lacks their children, two more families, and a task that has not run.
        project.start_relay()
        project.execute(f"{IMPORTS}beget_plainly.enqueue('a'); beget_once.enqueue('b')")
        eventually(lambda: mq.show_mailbox(BOX).ready == 2)
        number = json.loads(operate("first", "-q -o json backup create"))["number"]
        operate("first", "backup kit --out first.kit --passphrase-file kit.pass")
        project.start_worker("default")
        project.execute(f"""{IMPORTS}beget_plainly.enqueue('c'); beget_once.enqueue('d')
note.using(queue_name='mails').enqueue('waiting')""")
        before = await_notes(project, mq, 8)
        eventually(lambda: mq.show_mailbox("shop.mails").ready == 1)

        node.kill_group()
        node.wait()
        flags = "--kit first.kit --passphrase-file kit.pass --key ann.key --out second --yes"
        project.run(f"env -u SEALMQ_CONTEXT sealmq backup restore {number} {flags}")
        start_node("second")
        for arguments in (f"backup open --yes --timeout {PATIENCE}s", "clock confirm", "org adopt --yes"):
            operate("second", arguments)
        project.start_worker("mails")
        eventually(lambda: "waiting" in project.list_notes() and not project.ask("SELECT count(*) FROM sealmq.outbox"))
        assert await_notes(project, mq, 9) == [*before, "waiting"]


def test_a_hook_surrounds_each_job(project, mq):
    project.add("hooks.py", "import contextlib\n@contextlib.contextmanager\ndef report_job(message):")
    project.add("hooks.py", "    print('enter'); yield; print('exit')")
    project.configure("SEALMQ['AROUND'] = 'hooks.report_job'")
    worker = project.start_worker()
    mq.send(BOX, encode_call("shop.tasks.beget_once", "job"))
    assert [worker.read() for _ in range(3)] == ["enter", "begun job", "exit"]
