"""Tests the connections that the worker gives its jobs. The jobs are handlers, which Django 5.2 has too."""

import importlib.util
import json
import os
from urllib.parse import urlsplit

import pytest
from helpers import PATIENCE, eventually

BOX = "shop.jobs"
HAS_PSYCOPG2 = bool(importlib.util.find_spec("psycopg2"))
needs_psycopg3 = pytest.mark.skipif(HAS_PSYCOPG2, reason="only psycopg 3 has pools and reused sessions")

# A job runs the code in its message, and prints its variable answer, or its error.
JOBS = """
import json, multiprocessing, os, time
from django.core.cache import caches
from django.db import connection, connections, transaction
from sealmq import postgres
from shop.models import Invoice, Note

kept = []

def ask(query):
    with connection.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchone()[0] if cursor.description else None

def read_note(number):
    return Note.objects.get(id=number).text, ask("SELECT pg_backend_pid()"), id(caches["default"])

def write_note(text):
    Note.objects.create(text=text)

def map_in_forks(function, values):
    with multiprocessing.get_context("fork").Pool(3) as pool:
        return pool.map(function, values, 1)

def run(message):
    names = globals() | {"message": message, "answer": None}
    try:
        exec(message.text(), names)
    except Exception as error:
        names["answer"] = f"{type(error).__name__}: {error}"
    os.write(1, f"{json.dumps(names['answer'])}\\n".encode())
"""


class Jobs:
    def __init__(self, project, mq):
        self.project, self.mq = project, mq
        project.install(f"SEALMQ['HANDLERS'] = {{{BOX!r}: 'shop.jobs.run'}}")
        project.add("shop/jobs.py", JOBS)
        project.manage("migrate")

    def start(self, settings="", flags=""):
        self.project.configure(
            f"{settings}\nDATABASES['default'].setdefault('OPTIONS', {{}})['application_name'] = 'jobs'"
        )
        self.worker = self.project.start_worker(f"{BOX} --no-relay {flags}")

    def run(self, *sources):
        """Send them together, so that no connection becomes idle between them."""
        self.mq.send_batch(BOX, sources)
        return [json.loads(self.worker.read()) for _ in sources]

    def count_sessions(self, condition="true"):
        return self.project.ask(f"""SELECT count(*) FROM pg_stat_activity
            WHERE datname = current_database() AND application_name = 'jobs' AND {condition}""")


@pytest.fixture
def jobs(project, mq):
    return Jobs(project, mq)


def route_through_pooler():
    return f"DATABASES['default']['PORT'] = {urlsplit(os.environ['POOLER_URL']).port}"


PID = "answer = ask('SELECT pg_backend_pid()')"
STATE = """answer = [ask(query) for query in (
    "SELECT string_agg(name || setting, ' ' ORDER BY name) FROM pg_settings", "SELECT current_user::text",
    "SELECT current_setting('app.tenant', true)", "SELECT count(*) FROM pg_listening_channels()",
    "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()",
    "SELECT count(*) FROM pg_cursors", "SELECT count(*) FROM pg_prepared_statements", "SELECT pg_my_temp_schema()",
    "SELECT 1.5::float8",
)] + [str(getattr(connection.connection, name, None)) for name in ("isolation_level", "read_only", "row_factory")]"""
RESET = [
    "ask('SET search_path = pg_catalog'); ask(\"SET TIME ZONE 'Asia/Tokyo'\"); ask('SET ROLE pg_monitor')",
    "ask('SELECT pg_advisory_lock(1)'); ask('LISTEN news'); ask('PREPARE one AS SELECT 1')",
    "ask('DECLARE rest CURSOR WITH HOLD FOR SELECT 1'); kept.append(connection.cursor())",
    "Note.objects.create(text='a'); Note.objects.update(text='b'); postgres.handle_once(connection, message, id)",
]
DRIVER = """import psycopg; ask('SELECT 1'); raw = connection.connection
raw.read_only, raw.row_factory = True, psycopg.rows.dict_row
raw.adapters.register_loader('float8', psycopg.types.string.TextLoader)"""
LASTING = [
    "ask(\"SET app.tenant = 'ann'\")",
    "with transaction.atomic(): ask(\"SELECT set_config('app.tenant', 'ann', true)\")",
    "ask('CREATE TEMPORARY TABLE scratch ()')",
    "ask('BEGIN'); ask('SET search_path = pg_catalog'); ask('COMMIT'); connection.close()",
]


def test_a_job_finds_nothing_that_an_earlier_one_has_left(jobs):
    jobs.project.add("shop/jobs.py", "from django.db.backends.signals import connection_created")
    jobs.project.add("shop/jobs.py", "def prepare(connection, **_): connection.cursor().execute('SET work_mem = 777')")
    jobs.project.add("shop/jobs.py", "connection_created.connect(prepare)")
    jobs.start("DATABASES['default']['TIME_ZONE'] = 'Europe/Oslo'", "--concurrency 1")
    changes = RESET + ([] if HAS_PSYCOPG2 else [DRIVER]) + LASTING
    fresh, *answers = jobs.run(STATE, *(job for change in changes for job in (change, STATE)))
    assert "work_mem777" in fresh[0] and "TimeZoneEurope/Oslo" in fresh[0]
    assert answers == [None, fresh] * len(changes)
    assert "closed" in jobs.run(PID, "kept[0].execute('SELECT 1')")[1]

    role = f"ALTER DATABASE {jobs.project.name} SET lock_timeout = 123"
    assert jobs.run(PID, f"ask({role!r})", "answer = ask('SHOW lock_timeout')")[2] == "123ms"

    jobs.project.database.execute("""CREATE FUNCTION enter_tenant() RETURNS text LANGUAGE plpgsql
        AS $$ BEGIN RETURN set_config('app.tenant', 'ann', false); END $$""")
    jobs.run("ask('SELECT 1'); connection.close()")
    assert jobs.run("ask('SELECT enter_tenant()')", STATE)[1][2] is None


@needs_psycopg3
def test_a_session_is_reused_until_it_is_idle_or_dead(jobs):
    jobs.start(flags="--concurrency 1")
    # A slow machine can leave a session idle between any two jobs.
    eventually(lambda: len(set(jobs.run(PID, *(f"{change}\n{PID}" for change in RESET)))) == 1)
    pid = jobs.run(PID)[0]
    jobs.project.database.execute(f"SELECT pg_terminate_backend({pid}, {PATIENCE * 1000:.0f})")
    assert jobs.run("answer = ask('SELECT 1')") == [1]
    eventually(lambda: jobs.count_sessions() == 0)


def test_a_pooler_gets_its_connection_back_after_each_job(jobs):
    jobs.start(route_through_pooler(), "--concurrency 1")
    source = "answer = ask('SHOW client_connection_check_interval'), connection.connection.info.backend_pid"
    intervals, clients = zip(*jobs.run(*[source] * 4), strict=True)
    assert set(intervals) == {"0"} and len(set(clients)) == 4


@pytest.mark.parametrize(
    "setting", ["'CONN_MAX_AGE': None", pytest.param("'OPTIONS': {'pool': True}", marks=needs_psycopg3)]
)
def test_the_first_statement_gets_a_working_connection(jobs, setting):
    jobs.start(f"DATABASES['default'] |= {{{setting}}}", "--concurrency 1")
    pid = jobs.run(PID)[0]
    jobs.project.database.execute(f"SELECT pg_terminate_backend({pid}, {PATIENCE * 1000:.0f})")
    assert jobs.run(*["answer = ask('SHOW client_connection_check_interval')"] * 5) == ["1s"] * 5


@needs_psycopg3
def test_the_jobs_fit_the_pool(jobs):
    meet = "ask('SELECT 1'); kept.append(1)\nwhile len(kept) < 6: time.sleep(0.01)"
    jobs.start("DATABASES['default']['OPTIONS'] = {'pool': True}", "--concurrency 6")
    assert jobs.run(*[meet] * 6) == [None] * 6
    jobs.worker.terminate()
    jobs.worker.wait(PATIENCE)

    jobs.start("DATABASES['default']['OPTIONS'] = {'pool': {'min_size': 1, 'timeout': 0.05}}")
    assert len(set(jobs.run(*[f"ask('SELECT pg_sleep(0.2)'); {PID}"] * 4))) == 1
    assert "has 1 connections for 4 jobs" in jobs.project.read_log()


@pytest.mark.parametrize("setting", ["", pytest.param("'OPTIONS': {'pool': True}", marks=needs_psycopg3)])
def test_forks_share_no_connection(jobs, setting):
    jobs.project.database.execute("INSERT INTO shop_note (text) SELECT n FROM generate_series(1, 60) AS n")
    jobs.start(f"DATABASES['default'] |= {{{setting}}}", "--concurrency 1")
    read = "answer.extend([read_note(1), map_in_forks(read_note, range(1, 61)), read_note(1)])"
    once = f"def work(db):\n {read}; write_note('once')\npostgres.handle_once(connection, message, work)"
    for answer in jobs.run(f"answer = []\n{read}", f"answer = []\n{once}"):
        assert isinstance(answer, list), answer
        before, rows, after = answer
        assert [text for text, _, _ in rows] == [str(number) for number in range(1, 61)]
        assert before == after and not set(before[1:]) & {value for row in rows for value in row[1:]}
    (error,) = jobs.run("postgres.handle_once(connection, message, lambda _: map_in_forks(write_note, ['fork']))")
    assert "a fork or a thread cannot write exactly once" in error
    assert jobs.project.list_notes()[60:] == ["once"]


SLOW_INSERT = "ask(\"INSERT INTO shop_note (text) SELECT 'late' FROM pg_sleep(600)\")"


@pytest.mark.parametrize("has_pooler", [False, True])
def test_no_statement_outlives_the_time_limit(jobs, has_pooler):
    if has_pooler:  # The page advises this, and a busy pooler can lose a cancellation.
        jobs.project.database.execute(f"ALTER DATABASE {jobs.project.name} SET client_connection_check_interval = '1s'")
    jobs.start(route_through_pooler() if has_pooler else "", "--time-limit 2 --grace 600")
    # The process outlives the limit by at least a second, in which these jobs could commit.
    sources = [
        f"try: {SLOW_INSERT}\nexcept Exception: connection.close(); write_note('retried')",
        "with transaction.atomic(): write_note('open'); time.sleep(2)",
        "if not os.fork(): time.sleep(2); write_note('forked')\ntime.sleep(600)",
    ]
    jobs.mq.send_batch(BOX, sources)
    assert jobs.worker.wait(PATIENCE) == 1
    eventually(lambda: jobs.count_sessions("state <> 'idle'") == 0)
    assert jobs.project.list_notes() == []


def test_no_statement_outlives_its_worker(jobs):
    jobs.start()
    jobs.mq.send(BOX, SLOW_INSERT)
    eventually(lambda: jobs.count_sessions("wait_event = 'PgSleep'") == 1)
    jobs.worker.kill()
    eventually(lambda: jobs.count_sessions() == 0)
