"""Runs the code of docs/guides/python-frameworks.md for $FRAMEWORK. frameworks_test.go provides the server."""

import json
import os
import re
import shutil
import signal
import time
from contextlib import closing

import psycopg
import pytest
import sealmq
from helpers import PATIENCE, eventually, is_empty

from project import HERE, SECTIONS, Project, create_database, edit, read_commands

FRAMEWORK = os.environ["FRAMEWORK"]
TUTORIAL = (HERE / "../../docs/start/python.md").read_text()
CONCURRENCY = 8
SEND_TIMEOUT = 3
# Without the guide's limits, a send waits for 30 seconds.
BELOW_DEFAULT_TIMEOUT = 25
REFUSE_COMMIT_OF_ORDER_1 = """
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'the test refuses this commit'; END $$;
CREATE CONSTRAINT TRIGGER refuse AFTER UPDATE ON shop_order INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.id = 1) EXECUTE FUNCTION refuse()
"""


@pytest.fixture
def database_url():
    return create_database()


@pytest.fixture
def database(database_url):
    with psycopg.connect(database_url, autocommit=True) as connection:
        yield connection


@pytest.fixture
def project(tmp_path, database_url):
    created = Project(FRAMEWORK, tmp_path, database_url)
    yield created
    created.close()


@pytest.fixture
def cluster(project):
    """The process of the nodes."""
    return follow_set_up(project)


@pytest.fixture
def mq(project, cluster):
    with sealmq.connect(project.directory / f"{project.service}.creds") as client:
        yield client


def follow_set_up(project):
    project.run(project.migrate)  # The guide assumes the tables of the models.
    dev, *steps, relay = read_commands(SECTIONS["Set up"])
    nodes = project.start_cluster("cluster", dev)
    for step in steps:
        project.run(step)
    project.start("relay", relay)
    return nodes


def follow_tutorial(project, directory):
    """Leave the tutorial's files in the directory, and its cluster running as the default context."""
    (dev,) = (command for command in read_commands(TUTORIAL) if command.startswith("sealmq dev"))
    directory.mkdir(exist_ok=True)
    project.start_cluster("tutorial", f"/bin/sh -c 'cd {directory} && exec {dev} --port 0'")
    for command in read_commands(TUTORIAL):
        if command.startswith("sealmq service"):
            project.run(f"cd {directory} && {command}")
    for name, source in re.findall(r"as `(\S+\.py)`[^\n]*:\n\n```python\n(.*?)^```", TUTORIAL, re.M | re.S):
        assert not (project.directory / name).exists(), "the guide would overwrite this file of the tutorial"
        (directory / name).write_text(source)
    assert (directory / "shop.creds").exists() and (directory / "worker.py").exists()


def ask(database, query):
    return database.execute(query).fetchone()[0]


def place_orders(project, count):
    assert [project.post("/orders") for _ in range(count)] == [200] * count


@pytest.mark.parametrize("tutorial", [None, "project", "elsewhere"])
def test_six_printed_commands_lead_to_the_first_job(tmp_path, database_url, database, tutorial):
    worker, order = read_commands(SECTIONS[FRAMEWORK])
    assert len(read_commands(SECTIONS["Set up"] + SECTIONS[FRAMEWORK])) <= 6
    with closing(Project(FRAMEWORK, tmp_path / "project", database_url, home=tmp_path)) as project:
        if tutorial:
            follow_tutorial(project, tmp_path / tutorial)
        follow_set_up(project)
        project.start("worker", worker)
        project.run(order)
        eventually(lambda: "order 1 is billed" in project.read_log("worker"))
        assert ask(database, "SELECT array_agg(order_id) FROM shop_invoice") == [1]

        (add,) = (command for command in read_commands(SECTIONS["Set up"]) if "service add" in command)
        project.run(re.sub(r"store(?!-dev)", "second", add))
        project.run("sealmq service add third --sends store.orders --out third.creds")


def test_the_code_is_clean_and_its_test_passes_twice_in_one_process(project):
    project.run(f"ruff check --no-cache --config {HERE}/ruff.toml")
    project.run(f"ruff format --no-cache --config {HERE}/ruff.toml --diff")
    project.run(f"{project.migrate} && sealmq outbox init")
    shutil.copy(project.directory / "test_store.py", project.directory / "test_second.py")
    project.run("python -m pytest -q")


def test_each_failure_is_reported_to_sentry_once_with_its_own_user(project, mq):
    shutil.copy(HERE / "reports.py", project.directory)
    path = project.find_handler()
    handler = "reports.fail_async" if FRAMEWORK == "FastAPI" else "reports.fail"
    source = "import reports\n" + edit(path.read_text(), {", bill, ": f", {handler}, "})
    without_log = {"logging.basicConfig(level=logging.INFO)": "logging.getLogger('sealmq').propagate = False"}
    with_hook = {"time_limit=": "around=reports.report_job, time_limit="}
    users = [f"user{number}" for number in range(2 * CONCURRENCY)]
    mq.ensure_mailbox("store.orders", failures=1)
    for changes in ({}, without_log, with_hook):
        path.write_text(edit(source, changes))
        mq.purge_mailbox("store.orders", states=["dead"])
        mq.send_batch("store.orders", users)
        (project.directory / "sentry.log").write_text("")

        worker = project.start("worker", project.worker)
        eventually(lambda: mq.show_mailbox("store.orders").dead == len(users))
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(PATIENCE) == 0
        reports = [json.loads(line) for line in project.read_log("sentry").splitlines()]
        assert not any(report.get("user") for report in reports if "exception" not in report)  # the sidecar's log
        failures = [(report["exception"]["values"][-1], report) for report in reports if "exception" in report]
        named = [(error["value"], report.get("user", {}).get("id", "")) for error, report in failures]
        assert sorted(named) == sorted((user, user) for user in users), changes
        assert not any("vars" in frame for error, _ in failures for frame in error["stacktrace"]["frames"])


def test_200_jobs_leave_200_rows(project, database, mq):
    def await_invoices(count):
        eventually(lambda: ask(database, "SELECT count(*) FROM shop_invoice") >= count and is_empty(mq, box))

    sessions = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'worker'"
    box, command = f"{project.service}.orders", f"PGAPPNAME=worker {project.worker}"
    mq.ensure_mailbox(box, backoff=0.1, backoff_max=0.1)
    project.start_web_server()
    database.execute((HERE / "faults.sql").read_text())

    # All handlers commit at once, each in its own session. Their worker dies before it can acknowledge.
    database.execute("SELECT pg_advisory_lock(17)")
    place_orders(project, 100)
    worker = project.start("worker", command)
    eventually(lambda: ask(database, f"SELECT count(*) {sessions} AND wait_event = 'advisory'") == CONCURRENCY)
    worker.kill()
    worker.wait()
    database.execute("SELECT pg_advisory_unlock(17)")
    eventually(lambda: ask(database, "SELECT count(*) FROM shop_invoice") == CONCURRENCY)

    worker = project.start("worker", command)
    await_invoices(100)
    assert ask(database, f"SELECT count(pg_terminate_backend(pid)) {sessions}") > 0
    eventually(lambda: ask(database, f"SELECT count(*) {sessions}") == 0)
    place_orders(project, 100)
    await_invoices(200)
    worker.send_signal(signal.SIGTERM)
    assert worker.wait(PATIENCE) == 0

    assert ask(database, "SELECT array_agg(order_id ORDER BY order_id) FROM shop_invoice") == list(range(1, 201))
    errors, disconnects = (ask(database, f"SELECT last_value FROM {name}") for name in ("errors", "disconnects"))
    assert errors >= 10 and disconnects >= 6
    # No job has failed because of another one, or because its idle connection was dropped.
    assert 0 < project.read_log("worker").count("ERROR:sealmq:") <= errors + disconnects


def test_a_send_follows_its_commit_and_fails_fast_in_an_outage(project, database, cluster, mq):
    mq.ensure_mailbox("store.mails")
    project.start_web_server()
    place_orders(project, 3)
    database.execute(REFUSE_COMMIT_OF_ORDER_1)
    assert project.post("/orders/1/ship") == 500
    eventually(lambda: project.post("/orders/2/ship") == 200)  # A busy machine can exceed the send's timeout.
    assert [stored.message.json() for stored in mq.peek("store.mails")] == [{"order": 2}]

    # A node that has just frozen is no known outage, so only the send's own timeout ends this request.
    cluster.send_signal(signal.SIGSTOP)
    assert project.post("/orders/3/ship", BELOW_DEFAULT_TIMEOUT) == 500
    eventually(lambda: "UnavailableError" in project.read_log("web"))

    def fails_before_its_timeout():
        began = time.monotonic()
        assert project.post("/orders/3/ship") == 500
        return time.monotonic() - began < SEND_TIMEOUT / 2

    cluster.kill_group()
    eventually(fails_before_its_timeout)
    place_orders(project, 1)
    assert ask(database, "SELECT array_agg(id ORDER BY id) FROM shop_order WHERE shipped") == [2, 3]
