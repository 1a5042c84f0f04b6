"""Tests what a task's record says, and the calls and commands that use it."""

import json
import re
import signal

import pytest
from helpers import PATIENCE, eventually, is_empty

from conftest import needs_tasks
from fate_helpers import BOX, IMPORTS, enqueue, read_status

pytestmark = needs_tasks
ADMIN = """
INSTALLED_APPS += [f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "messages", "sessions")]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]
ALLOWED_HOSTS = ["testserver"]
"""


@pytest.fixture
def project(project):
    project.install("DEBUG = False")
    project.manage("migrate")
    return project


def test_a_result_has_attempts_and_frames_but_no_argument(project, mq):
    mq.ensure_mailbox(BOX, failures=4, backoff=0.1)
    (project.directory / "broken").touch()
    failing, billing = enqueue(project, "fail_while_broken.enqueue('sec' + 'ret')", "bill.enqueue(17)")
    project.start_worker()
    eventually(lambda: project.list_states() == ["dead", "successful"] and is_empty(mq, BOX))
    project.execute(f"""{IMPORTS}
dead = fail_while_broken.get_result({failing!r})
assert (dead.status, dead.attempts, dead.args, dead.task) == ("FAILED", 4, [], fail_while_broken)
assert dead.enqueued_at <= dead.started_at < dead.last_attempted_at <= dead.finished_at
assert [error.exception_class for error in dead.errors] == [ValueError] * 4
assert "in fail_while_broken" in dead.errors[0].traceback and "KeyError\\n" in dead.errors[0].traceback
with pytest.raises(ValueError, match="RETURN_VALUES"):
    backend.get_result({billing!r}).return_value
with pytest.raises(TaskResultMismatch):
    echo.get_result({billing!r})
for unknown in ("0" * 32, "", "\\0", 17, None):
    with pytest.raises(TaskResultDoesNotExist):
        backend.get_result(unknown)
""")
    assert project.list_notes() == []
    log = project.read_log()
    assert log.count("will be retried") == 3 and log.count("becomes a dead letter") == 1
    assert log.count(f"of the task {failing}") == log.count("raise ValueError(text)") == 4
    assert "secret" not in log + project.ask("SELECT json_agg(sealmq_task)::text FROM sealmq_task")

    code, output = read_status(project)
    assert code == 11 and f"{failing} shop.fates.fail_while_broken: builtins.ValueError" in output
    (project.directory / "broken").unlink()
    mq.requeue(BOX, [letter.seq for letter in mq.dead_letters(BOX)])
    eventually(lambda: read_status(project)[0] == 0)
    assert project.list_notes() == ["mended"]


def test_return_values_are_stored_on_request_for_seven_days(project, mq):
    project.configure("TASKS['default']['OPTIONS']['RETURN_VALUES'] = True")
    project.start_worker()
    value = {"text": "я\0\udcff", "list": [1.5, None]}
    billing = project.execute(f"""{IMPORTS}
import time
results = [echo.enqueue({value!r}), echo.enqueue(None), bill.enqueue(17), return_object.enqueue()]
for result in results:
    while not result.is_finished:
        time.sleep(0.05)
        result.refresh()
assert [result.return_value for result in results[:3]] == [{value!r}, None, 17]
assert results[2].args == [17]
assert [error.exception_class for error in results[3].errors] == [TypeError]
print(results[2].id)
""").strip()
    assert project.list_notes() == ["returned"]
    project.database.execute("UPDATE sealmq_task SET finished_at = now() - interval '8 days' WHERE id = %s", [billing])
    eventually(lambda: project.database.execute("UPDATE sealmq_queue SET pruned_at = NULL").rowcount)
    eventually(lambda: project.ask("SELECT count(return_value) FROM sealmq_task") == 2)
    reading = f"bill.get_result({billing!r}).return_value"
    project.execute(f"{IMPORTS}with pytest.raises(ValueError, match='seven days'): {reading}")


def test_a_cancelled_task_has_no_rows_and_no_copy_of_it_runs(project, mq):
    mq.ensure_mailbox(BOX)
    (project.directory / "hold").touch()
    relay = project.start_relay()
    sent, kept, running = enqueue(project, "bill.enqueue(1)", "bill.enqueue(2)", "wait_for_file.enqueue()")
    eventually(lambda: project.ask("SELECT count(*) FROM sealmq.outbox_sent") == 3)
    relay.kill_group()
    credentials = project.environment.pop("SEALMQ_CREDENTIALS")
    project.execute(f"""{IMPORTS}
unsent = bill.enqueue(3)
with transaction.atomic():
    assert cancel({kept!r})
    transaction.set_rollback(True)
with transaction.atomic():
    for unknown in ("0" * 32, "'", None):
        with pytest.raises(TaskResultDoesNotExist):
            cancel(unknown)
    assert cancel({sent!r}) and cancel({sent!r}) and cancel(unsent.id)
unsent.refresh()
assert unsent.status == "FAILED" and [error.exception_class for error in unsent.errors] == [errors.Cancelled]
""")
    assert project.ask("SELECT (SELECT count(*) FROM sealmq.outbox_sent) + count(*) FROM sealmq.outbox") == 2
    project.environment["SEALMQ_CREDENTIALS"] = credentials
    project.start_worker()
    eventually(lambda: project.list_states() == ["cancelled", "successful", "running", "cancelled"])
    project.execute(f"{IMPORTS}assert not cancel({kept!r}) and not cancel({running!r})")
    (project.directory / "hold").unlink()
    eventually(lambda: is_empty(mq, BOX))
    assert project.ask("SELECT array_agg(order_id) FROM shop_invoice") == [2]


def test_the_status_names_each_trouble(project, mq):
    code, output = read_status(project)
    assert code == 11 and "shop.default has no worker" in output
    worker = project.start_worker()
    eventually(lambda: read_status(project, "default")[0] == 0)
    assert "no queue" in project.refuse("sealmq_status absent")

    project.database.execute("""INSERT INTO sealmq.outbox (destination, body, created_at)
        VALUES ('absent', '', now() - interval '6 minutes')""")
    mq.ensure_mailbox(BOX, pause="receive")
    mq.send(BOX, "no task")
    enqueue(project, "echo.enqueue(1)", "echo.using(run_after=timezone.now() + timedelta(days=1)).enqueue(2)")
    project.database.execute("UPDATE sealmq_task SET due_at = due_at - interval '6 minutes'")
    code, output = read_status(project)
    assert code == 11 and "waited for more than 300 seconds: 1." in output and "The outbox: A row is older" in output
    assert read_status(project, "--max-age 3600")[0] == 0
    mq.ensure_mailbox(BOX, pause="none")
    eventually(lambda: "rise" in project.read_log())
    assert "sealmq dead ls shop.default" in read_status(project)[1]

    worker.send_signal(signal.SIGTERM)
    assert worker.wait(PATIENCE) == 0
    assert "has no worker" in read_status(project)[1]


def test_the_status_names_due_tasks_of_a_queue_that_was_removed(project):
    enqueue(project, "echo.enqueue(1)", "echo.enqueue(2)")
    project.database.execute("UPDATE sealmq_task SET due_at = due_at - interval '6 minutes'")
    assert "no queue of the settings" not in read_status(project)[1]
    project.configure("TASKS['default']['OPTIONS']['PREFIX'] = 'store.'")
    assert "Due tasks wait in shop.default, which is no queue of the settings: 2." in read_status(project)[1]


def test_empty_queues_take_any_name_in_one_mailbox(project, mq):
    project.configure("TASKS['default']['QUEUES'] = []")
    names = ["default", "Mails / я"]
    ids = enqueue(project, *(f"note_queue.using(queue_name={name!r}).enqueue()" for name in names))
    assert "all queues share the mailbox shop.default" in project.refuse("sealmq_worker default")
    project.start_worker(BOX)
    eventually(lambda: project.list_states() == ["successful"] * 2)
    assert sorted(project.list_notes()) == sorted(names)
    project.execute(f"{IMPORTS}assert [backend.get_result(id).task.queue_name for id in {ids}] == {names}")


def test_a_time_limit_is_an_error_and_an_interruption_is_no_attempt(project, mq):
    def end_attempt(flags, end=None):
        """Return the record of a new task. Its worker has one second to write that, so the callers try again."""
        mq.purge_mailbox(BOX)
        project.database.execute("DELETE FROM sealmq_task")
        enqueue(project, "wait_for_file.enqueue()")
        worker = project.start_worker(f"--no-relay {flags}")
        if end:
            eventually(lambda: project.list_states() == ["running"])
            worker.send_signal(end)
        worker.wait(PATIENCE)
        return project.database.execute("SELECT attempts, errors FROM sealmq_task").fetchone()

    mq.ensure_mailbox(BOX, failures=1)
    (project.directory / "hold").touch()
    project.start_relay()
    eventually(lambda: end_attempt("--grace 0.1", signal.SIGTERM) == (0, []))
    eventually(lambda: "in wait_for_file" in str(end_attempt("--time-limit 2 --grace 1")))
    project.start_worker("--no-relay")
    eventually(lambda: project.list_states() == ["dead"])
    project.execute(f"""{IMPORTS}
result = backend.get_result({project.ask("SELECT id FROM sealmq_task").hex!r})
assert [error.exception_class for error in result.errors] == [errors.TimeLimitExceeded, errors.DeadLetter]
assert result.attempts == 1
""")
    assert "DeadLetter after sealmq.django.errors.TimeLimitExceeded" in read_status(project)[1]


def test_a_far_task_hops_for_half_the_ttl_of_its_mailbox(project, mq):
    def list_hours():
        return project.ask("""SELECT array_agg(round(extract(epoch FROM delay) / 3600)::int ORDER BY id)
            FROM (SELECT id, delay FROM sealmq.outbox UNION SELECT id, delay FROM sealmq.outbox_sent) AS rows""")

    project.configure("import datetime; TASKS['default']['OPTIONS']['TTL'] = datetime.timedelta(days=60)")
    project.execute(f"""{IMPORTS}
for date in (timezone.now() + timedelta(days=40), datetime.max.replace(tzinfo=zone(-timedelta(hours=12)))):
    assert bill.using(run_after=date).enqueue(1).refresh() is None
assert bill.using(run_after=datetime.min.replace(tzinfo=UTC)).enqueue(2).refresh() is None
""")
    assert list_hours() == [168, 168, None]
    body = project.ask("SELECT body FROM sealmq.outbox ORDER BY id")
    project.database.execute("DELETE FROM sealmq.outbox WHERE delay IS NOT NULL")
    mq.ensure_mailbox(BOX, ttl="1d")
    project.start_worker()
    eventually(lambda: project.ask("SELECT count(ttl) FROM sealmq_queue"))
    mq.send(BOX, body)  # It arrives as after its first hop.
    eventually(lambda: list_hours() == [None, 12] and mq.show_mailbox(BOX).delayed == 1)
    assert next(mq.peek(BOX, states=["delayed"])).message.body == body
    enqueue(project, "bill.using(run_after=timezone.now() + timedelta(days=30)).enqueue(3)")
    assert list_hours() == [None, 12, 12]

    last = json.loads(body) | {"run_after": project.ask("SELECT now() + interval '2 seconds'").isoformat()}
    mq.send_batch(BOX, [json.dumps(last)] * 2)
    eventually(lambda: project.list_states()[0] == "successful" and mq.show_mailbox(BOX).delayed == 2)
    assert project.ask("SELECT array_agg(order_id ORDER BY id) FROM shop_invoice") == [2, 1]
    assert project.ask(f"SELECT started_at >= '{last['run_after']}' FROM sealmq_task ORDER BY enqueued_at")


def test_pruning_is_linear_and_spares_what_a_copy_needs(project):
    def count_reads():
        project.database.execute("SELECT pg_stat_clear_snapshot()")
        return project.ask("""SELECT ARRAY[n_tup_del, seq_tup_read + idx_tup_fetch] FROM pg_stat_user_tables
            WHERE relname = 'inbox'""")

    project.add("backends.py", "from sealmq.django.tasks import Backend\nclass Subclass(Backend): pass")
    project.configure("TASKS['default']['BACKEND'] = 'backends.Subclass'")
    kept, *_ = enqueue(project, *["echo.enqueue(1)"] * 4)
    project.database.execute(f"""
        DELETE FROM sealmq.outbox WHERE task <> '{kept}';
        UPDATE sealmq_task SET changed_at = now() - interval '64 days';
        UPDATE sealmq_task SET state = 'successful' WHERE enqueued_at < (SELECT max(enqueued_at) FROM sealmq_task);
        INSERT INTO sealmq.inbox SELECT box || ' shop ' || n, now() - interval '64 days' - n * interval '1 ms'
            FROM generate_series(1, 30000) AS n, unnest(ARRAY['shop.default', 'shop.default.eu']) AS box;
        INSERT INTO sealmq.inbox VALUES ('shop.default shop young', now() - interval '62 days');
        INSERT INTO sealmq_queue (mailbox, dead_letters, longest_stay) VALUES ('shop.default', 0, '58 days');
    """)
    assert project.manage("sealmq_prune") == "deleted 0 keys\n"
    project.database.execute("""UPDATE sealmq_queue SET longest_stay = '28 days';
        UPDATE sealmq.outbox_state SET history = '{"flags": {"keep_ns": 3456000000000000}}'""")  # 40 days
    assert project.manage("sealmq_prune") == "deleted 0 keys\n"
    project.database.execute("UPDATE sealmq.outbox_state SET history = '{}'")
    assert "must exceed the TTL" in project.refuse("sealmq_prune --days 13")
    assert re.search("after 63 days.*KEEP\ndeleted 0 keys\n", project.manage("sealmq_prune --days 90"))
    assert project.manage("sealmq_prune") == "deleted 30000 keys and 2 records\n"
    assert project.list_states() == ["successful", "ready"]
    eventually(lambda: count_reads()[0] == 30000)
    assert count_reads()[1] < 3 * 60000
    project.configure("import datetime; TASKS['default']['OPTIONS']['KEEP'] = datetime.timedelta(days=62)")
    assert "must be 63 to" in project.refuse("check")


def test_the_admin_lists_retries_and_cancels_with_permissions(project, mq):
    project.configure(ADMIN)
    project.add("mysite/urls.py", "from django.contrib import admin\nfrom django.urls import path")
    project.add("mysite/urls.py", "urlpatterns = [path('admin/', admin.site.urls)]")
    project.manage("migrate")
    mq.ensure_mailbox(BOX, failures=1)
    (project.directory / "broken").touch()
    requeued, discarded = enqueue(project, *["fail_while_broken.enqueue('')"] * 2)
    project.start_worker()
    times = {"enqueued_at": "2099-01-01T00:00:00+00:00", "run_after": None}
    marked = {"id": "f" * 32, "task": "<script>\0\x1b", "args": [], "kwargs": {}, "priority": 0} | times
    mq.send(BOX, json.dumps(marked))
    eventually(lambda: mq.show_mailbox(BOX).dead == 3)
    mq.discard_dead(BOX, [letter.seq for letter in mq.dead_letters(BOX) if discarded in letter.message.text()])
    (project.directory / "broken").unlink()
    project.execute(f"""
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission, User
from django.test import Client
from sealmq.django.models import TaskRecord

user, browser, page = User.objects.create(username="ann", is_staff=True), Client(), "/admin/sealmq/taskrecord/"
browser.force_login(user)

def allow(verb):
    user.user_permissions.add(Permission.objects.get(codename=verb + "_taskrecord"))

def act(verb, *ids):
    return browser.post(page, {{"action": verb + "_tasks", "_selected_action": ids}}, follow=True).text

assert browser.get(page).status_code == 403
allow("view")
for address in (page, page + "{"f" * 32}/change/", page + "?q={"f" * 32}", page + "?q=script&mailbox={BOX}"):
    text = browser.get(address).text
    assert "&lt;script&gt;" in text and "<script>" not in text, address
assert "raise ValueError(text)" in browser.get(page + "{requeued}/change/").text
act("retry", "{requeued}"), act("cancel", "{requeued}")
allow("retry")
act("cancel", "{requeued}")
assert TaskRecord.objects.filter(state="dead").count() == 3
assert "Marked for a retry: 2" in act("retry", "{requeued}", "{discarded}")
allow("cancel")
assert "Cancelled: 1" in act("cancel", "{"f" * 32}")
assert "Left out: 1" in act("retry", "{"f" * 32}")
assert LogEntry.objects.count() == 3
""")
    eventually(lambda: project.list_states() == ["successful", "successful", "cancelled"])
    eventually(lambda: mq.show_mailbox(BOX).dead == 0)
    assert project.list_notes() == ["mended"] * 2
