"""Tests tasks through a restore of the database, a move to another cluster, and copies that meet."""

import signal
from pathlib import Path

import psycopg
import pytest
from helpers import PATIENCE, eventually, is_empty
from sealmq.testing import Cluster

from conftest import SERVER, needs_tasks
from fate_helpers import BOX, IMPORTS, enqueue, read_status

pytestmark = needs_tasks


@pytest.fixture
def project(project):
    project.install()
    project.manage("migrate")
    return project


def list_invoices(project):
    return project.ask("SELECT coalesce(array_agg(order_id ORDER BY order_id), '{}') FROM shop_invoice")


def stop(*programs):
    for program in programs:
        program.send_signal(signal.SIGTERM)
    for program in programs:
        program.wait(PATIENCE)


def test_a_restored_database_resends_its_tasks_and_refuses_later_ones(project, mq):
    programs = Path(project.ask("SELECT setting FROM pg_config WHERE name = 'BINDIR'"))
    mq.ensure_mailbox(BOX)
    relay = project.start_relay()
    enqueue(project, "bill.enqueue(1)", "bill.enqueue(2)")
    eventually(lambda: project.ask("SELECT count(*) FROM sealmq.outbox_sent") == 2)
    stop(relay)
    enqueue(project, "bill.enqueue(3)")
    project.run(f"{programs}/pg_dump --format custom --file dump '{project.url}'")
    relay, worker = project.start_relay(), project.start_worker("--no-relay")
    eventually(lambda: list_invoices(project) == [1, 2, 3] and is_empty(mq, BOX))
    stop(worker)
    [undone] = enqueue(project, "bill.enqueue(4)")
    eventually(lambda: mq.show_mailbox(BOX).ready == 1)
    stop(relay)

    project.run(f"{programs}/pg_restore --clean --single-transaction --dbname '{project.url}' dump")
    project.start_worker()
    eventually(lambda: project.list_states() == ["lost", "lost", "lost", "undone"])
    assert "was undone" in next(mq.dead_letters(BOX)).last_error
    code, output = read_status(project)
    assert code == 11 and "are lost: 3" in output and "sealmq_resend" in output and undone in output
    assert project.manage("sealmq_resend") == "tasks to send again: 3\n"
    mq.requeue(BOX, [letter.seq for letter in mq.dead_letters(BOX)])
    eventually(lambda: project.list_states() == [*["successful"] * 3, "undone"] and is_empty(mq, BOX))
    assert list_invoices(project) == [1, 2, 3]
    project.execute(f"{IMPORTS}assert cancel({undone!r})")
    eventually(lambda: read_status(project)[0] == 0)


def test_a_move_sends_only_the_unfinished_tasks(project, mq):
    mq.ensure_mailbox(BOX, failures=1)
    (project.directory / "broken").touch()
    relay, worker = project.start("python manage.py sealmq_outbox relay --keep 30d"), project.start_worker("--no-relay")
    enqueue(project, "bill.enqueue(1)", "fail_while_broken.enqueue('')")
    eventually(lambda: project.list_states() == ["successful", "dead"])
    stop(worker)
    sealed, cancelled, pruned = enqueue(project, "bill.enqueue(2)", "bill.enqueue(3)", "bill.enqueue(4)")
    eventually(lambda: project.ask("SELECT count(*) FROM sealmq.outbox_sent") == 5)
    stop(relay)
    project.database.execute("DELETE FROM sealmq.outbox_sent WHERE task = %s", [pruned])
    project.execute(f"{IMPORTS}cancel({cancelled!r}); bill.enqueue(5)")
    (project.directory / "broken").unlink()
    (project.directory / "former.creds").touch(0o600)
    (project.directory / "former.creds").write_text(project.environment["SEALMQ_CREDENTIALS"])

    with Cluster() as cluster:
        other = cluster.connect("store", owns=["shop.>"])
        project.environment["SEALMQ_CREDENTIALS"] = cluster.add_service("store").read_text()
        worker = project.start_worker()
        eventually(lambda: "sealmq_resend" in project.attempt("python manage.py sealmq_outbox status").stdout)
        output = project.refuse("sealmq_resend")
        assert f"cannot send {pruned} (shop.fates.bill): the outbox has no row" in output
        assert f"cannot send {sealed} (shop.fates.bill): its row is encrypted" in output
        assert "sealmq_worker --former-credentials FILE" in output
        eventually(lambda: list_invoices(project) == [1, 5])
        stop(worker)
        assert "identity.key" in project.refuse("sealmq_worker --former-credentials manage.py")
        assert "no effect" in project.refuse("sealmq_worker --no-relay --former-credentials former.creds")
        project.start_worker("--former-credentials former.creds")
        eventually(lambda: list_invoices(project) == [1, 2, 5] and is_empty(other, BOX))
        eventually(lambda: project.attempt("python manage.py sealmq_outbox status").returncode == 0)
        assert project.list_notes() == [] and project.list_states()[1] == "dead"
        assert project.ask("SELECT history -> 'flags' -> 'keep_ns' FROM sealmq.outbox_state") == 30 * 86400 * 10**9


def test_a_copy_waits_while_the_first_runs_even_in_a_frozen_worker(project, mq):
    (project.directory / "hold").touch()
    project.start_relay()
    first = project.start_worker("--no-relay --concurrency 1")
    enqueue(project, "wait_for_file.enqueue()")
    eventually(project.list_notes)
    project.start_worker("--no-relay")
    first.send_signal(signal.SIGSTOP)
    assert project.manage("sealmq_resend") == "tasks to send again: 1\n"
    silence = "SELECT min(alive_until) < now() - interval '5 seconds' FROM sealmq_worker"
    eventually(lambda: project.ask(silence))
    assert project.list_states() == ["running"]
    first.send_signal(signal.SIGCONT)
    (project.directory / "hold").unlink()
    eventually(lambda: is_empty(mq, BOX))
    assert project.list_notes() == ["attempt 1"] and project.list_states() == ["successful"]


def test_tasks_of_another_database_run_and_get_a_record(project, mq):
    project.configure("import os; TASKS['default']['OPTIONS']['RECORDS'] = os.path.exists('records')")
    project.execute(f"{IMPORTS}with pytest.raises(NotImplementedError, match='RECORDS'): bill.enqueue(1).refresh()")
    assert project.list_states() == []
    (project.directory / "records").touch()
    enqueue(project, "bill.enqueue(2)")
    project.database.execute("DELETE FROM sealmq_task; UPDATE sealmq_database SET identity = gen_random_uuid()")
    project.start_worker()
    eventually(lambda: project.list_states() == ["successful"] * 2)
    assert list_invoices(project) == [1, 2]


def test_an_end_during_an_outage_is_recorded_later(project, mq):
    (project.directory / "hold").touch()
    enqueue(project, "wait_for_file.enqueue()")
    project.start_worker()
    eventually(project.list_notes)
    with psycopg.connect(SERVER.geturl(), autocommit=True) as server:
        server.execute(f"ALTER DATABASE {project.name} ALLOW_CONNECTIONS false")
        project.database.execute("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
            WHERE datname = current_database() AND application_name LIKE 'sealmq_worker%'""")
        (project.directory / "hold").unlink()
        eventually(lambda: is_empty(mq, BOX))
        server.execute(f"ALTER DATABASE {project.name} ALLOW_CONNECTIONS true")
    eventually(lambda: project.list_states() == ["successful"])
    assert project.list_notes() == ["attempt 1"]


def test_a_task_that_kills_its_worker_becomes_a_dead_letter(project, mq):
    mq.ensure_mailbox(BOX, failures=1, backoff=0.1)
    project.start_relay()
    enqueue(project, "kill_worker.enqueue()")
    for _ in range(6):  # Two crashes make it a suspect, and the third is its failure.
        worker = project.start_worker("--no-relay")
        eventually(lambda worker=worker: worker.poll() is not None or mq.show_mailbox(BOX).dead)
        if worker.poll() is None:
            break
    assert mq.show_mailbox(BOX).dead == 1


def test_records_work_behind_a_router_and_in_any_schema(project, mq):
    project.manage("migrate sealmq zero")
    project.add(
        "routers.py", "class Router:\n    def allow_migrate(self, db, app_label, **_): return app_label == 'shop'"
    )
    project.add("routers.py", "    def db_for_read(self, model, **_): return model._meta.app_label.replace('shop', '')")
    project.configure("DATABASE_ROUTERS = ['routers.Router']; SEALMQ['SCHEMA'] = 'Our %schema'; USE_TZ = False")
    project.manage("migrate")
    billed, _ = enqueue(project, "bill.enqueue(1)", "bill.using(run_after=datetime.max).enqueue(2)")
    project.start_worker()
    eventually(lambda: project.list_states() == ["successful", "ready"])
    project.execute(f"{IMPORTS}assert bill.get_result({billed!r}).attempts == 1")
    assert project.manage("sealmq_resend") == "tasks to send again: 1\n"
    project.manage("sealmq_prune")
    eventually(lambda: read_status(project)[0] == 0)
