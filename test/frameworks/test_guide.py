"""Runs the code of docs/guides/python-frameworks.md for $FRAMEWORK. frameworks_test.go provides the server."""

import os
import signal
import time

import psycopg
import pytest
import sealmq
from helpers import PATIENCE, eventually, is_empty

from project import HERE, Project, create_database, read_commands

FRAMEWORK = os.environ["FRAMEWORK"]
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
    """Follows the guide's set-up, and starts the web server. The result is the process of the nodes."""
    nodes = project.start("cluster", "sealmq dev --nodes 1 --port 0 --output json")
    nodes.read()
    project.run("sealmq --as admin org enforce --yes")
    project.run(project.migrate)
    *steps, relay = read_commands("Set up")
    for step in steps:
        project.run(step)
    project.start("relay", relay)
    project.start_web_server()
    return nodes


@pytest.fixture
def mq(project, cluster):
    with sealmq.connect(project.directory / "shop.creds") as client:
        yield client


def ask(database, query):
    return database.execute(query).fetchone()[0]


def place_orders(project, count):
    assert [project.post("/orders") for _ in range(count)] == [200] * count


def test_the_code_is_clean_and_its_test_passes(project):
    project.run(f"ruff check --no-cache --config {HERE}/ruff.toml")
    project.run(f"ruff format --no-cache --config {HERE}/ruff.toml --diff")
    if FRAMEWORK != "Django":  # Django creates a test database itself.
        project.run(f"{project.migrate} && sealmq outbox init")
    project.run("python -m pytest -q")


def test_200_jobs_leave_200_rows(project, database, mq):
    def await_invoices(count):
        eventually(lambda: ask(database, "SELECT count(*) FROM shop_invoice") >= count and is_empty(mq, "shop.orders"))

    sessions = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'worker'"
    (command,) = read_commands(FRAMEWORK)
    command = f"/usr/bin/env PGAPPNAME=worker {command}"
    mq.ensure_mailbox("shop.orders", backoff=0.1, backoff_max=0.1)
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
    place_orders(project, 3)
    database.execute(REFUSE_COMMIT_OF_ORDER_1)
    assert project.post("/orders/1/ship") == 500
    eventually(lambda: project.post("/orders/2/ship") == 200)  # A busy machine can exceed the send's timeout.
    assert [stored.message.json() for stored in mq.peek("shop.mails")] == [{"order": 2}]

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
