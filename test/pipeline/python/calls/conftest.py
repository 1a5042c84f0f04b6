"""The drivers with which each test runs. calls_test.go sets up the database.

The tests are async. With a blocking driver, their handlers never wait for the event loop, so `finish` can run them.
"""

import asyncio
import inspect
import os
import threading
import uuid
from contextlib import AsyncExitStack, asynccontextmanager

import psycopg
import pytest
import sealmq.aio
import sealmq.aio.postgres
import sealmq.postgres
import sqlalchemy
from psycopg.rows import dict_row
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from sealmq.testing import Cluster
from sqlalchemy import orm
from sqlalchemy.ext import asyncio as orm_asyncio

LOOP = asyncio.new_event_loop()

# Each has a driver, what handle_once gets, and any of the words async, autocommit and PgBouncer. SQLAlchemy does not
# know of the mode "driver's autocommit".
SITES = [
    "psycopg, pool",
    "psycopg, pool, autocommit, PgBouncer",
    "psycopg, connection",
    "psycopg, pool, async, PgBouncer",
    "psycopg, connection, async, autocommit",
    "SQLAlchemy+psycopg, sessionmaker, PgBouncer",
    "SQLAlchemy+psycopg, session, driver's autocommit",
    "SQLAlchemy+psycopg, connection, autocommit",
    "SQLAlchemy+psycopg2, scoped session, autocommit",
    "SQLAlchemy+psycopg2, engine",
    "SQLAlchemy+psycopg, sessionmaker, async",
    "SQLAlchemy+psycopg, engine, async, autocommit, PgBouncer",
    "SQLAlchemy+asyncpg, scoped session, async",
    "SQLAlchemy+asyncpg, session, async, autocommit",
    "SQLAlchemy+asyncpg, connection, async",
]


async def settle(result):
    return await result if inspect.isawaitable(result) else result


def finish(coroutine):
    with pytest.raises(StopIteration):
        coroutine.send(None)


async def enter(stack, manager):
    if hasattr(manager, "__aenter__"):
        return await stack.enter_async_context(manager)
    return stack.enter_context(manager)


class Site:
    """A database as an application sees it, and a client of the same kind."""

    settle = staticmethod(settle)

    def __init__(self, name):
        self.driver, self.kind, *self.modes = name.split(", ")
        self.is_async = "async" in self.modes
        self.is_autocommit = "autocommit" in name
        self.url = os.environ["POOLER_URL" if "PgBouncer" in self.modes else "DATABASE_URL"]
        self.calls = sealmq.aio.postgres if self.is_async else sealmq.postgres

    async def send(self, *arguments, **options):
        await settle(self.calls.send(*arguments, **options))

    async def handle_once(self, message, handler, db=None, **options):
        fitting = handler if self.is_async else lambda db: finish(handler(db))
        await settle(self.calls.handle_once(db or self.source, message, fitting, **options))

    async def fill_mailbox(self):
        mailbox = f"billing.{uuid.uuid4()}"
        await settle(self.mq.ensure_mailbox(mailbox, failures=1))
        await settle(self.mq.send(mailbox, "order"))
        return mailbox

    async def receive(self, mailbox=None):
        return (await settle(self.mq.receive(mailbox or await self.fill_mailbox(), wait=60)))[0]

    async def deliver(self, handler, mailbox=None, own_process=False, **options):
        """Let a worker handle a message, and return its fate and the handler's error."""
        mailbox, errors = mailbox or await self.fill_mailbox(), [None]
        stop = asyncio.Event() if self.is_async else threading.Event()

        async def handle(message):
            try:
                await handler(message)
            except BaseException as error:
                errors.append(error)
                raise
            finally:
                stop.set()

        fitting = handle if self.is_async else lambda message: finish(handle(message))
        await settle(self.mq.work(mailbox, fitting, stop=stop, own_process=own_process, **options))
        state = await settle(self.mq.show_mailbox(mailbox))
        fates = {"failed": state.dead, "postponed": state.delayed, "returned": state.ready + state.leased}
        return next((fate for fate, count in fates.items() if count), "acknowledged"), errors[-1]


class PsycopgSite(Site):
    async def open(self, stack):
        settings = {"autocommit": self.is_autocommit, "prepare_threshold": None, "row_factory": dict_row}
        kind = AsyncConnectionPool if self.is_async else ConnectionPool
        self.pool = await enter(stack, kind(self.url, kwargs=settings, min_size=1, max_size=2, open=False))
        self.source = self.pool
        if self.kind == "connection":
            kind = psycopg.AsyncConnection if self.is_async else psycopg.Connection
            self.source = await settle(kind.connect(self.url, **settings))
            stack.push_async_callback(lambda: settle(self.source.close()))

    @asynccontextmanager
    async def connect(self):
        async with AsyncExitStack() as stack:
            yield await enter(stack, self.pool.connection())

    @asynccontextmanager
    async def transact(self):
        async with self.connect() as db, AsyncExitStack() as stack:
            if self.is_autocommit:
                await enter(stack, db.transaction())
            yield db

    async def run(self, db, statement):
        cursor = await settle(db.execute(statement))
        return next(iter((await settle(cursor.fetchone())).values())) if cursor.description else None


class SQLAlchemySite(Site):
    async def open(self, stack):
        driver = self.driver.partition("+")[2]
        url = sqlalchemy.make_url(self.url).set(drivername=f"postgresql+{driver}", query={})
        arguments = {"prepare_threshold": None} if driver == "psycopg" else {}
        create = orm_asyncio.create_async_engine if self.is_async else sqlalchemy.create_engine
        self.plain_engine = self.pool = create(url, connect_args=arguments)
        if "autocommit" in self.modes:
            self.pool = create(url, connect_args=arguments, isolation_level="AUTOCOMMIT")
        elif self.is_autocommit:
            self.pool = create(url, connect_args=arguments | {"autocommit": True})
        for engine in (self.pool, self.plain_engine):
            stack.push_async_callback(lambda engine=engine: settle(engine.dispose()))
        self.make_sessions = orm_asyncio.async_sessionmaker if self.is_async else orm.sessionmaker
        self.has_sessions = "session" in self.kind
        self.source = self.make_sessions(self.pool) if self.has_sessions else self.pool
        if self.kind == "scoped session":
            self.source = self.scope_sessions(self.source)
        elif self.kind in ("session", "connection"):
            self.source = await enter(stack, self.source() if self.has_sessions else self.pool.connect())

    def scope_sessions(self, sessions):
        if self.is_async:
            return orm_asyncio.async_scoped_session(sessions, asyncio.current_task)
        return orm.scoped_session(sessions)

    @asynccontextmanager
    async def connect(self, engine=None):
        engine = engine or self.pool
        async with AsyncExitStack() as stack:
            if self.kind == "scoped session":
                db = self.scope_sessions(self.make_sessions(engine))
                stack.push_async_callback(lambda: settle(db.remove()))
            else:
                db = await enter(stack, self.make_sessions(engine)() if self.has_sessions else engine.connect())
            yield db
            await settle(db.commit())

    def transact(self):
        return self.connect(self.plain_engine)

    async def run(self, db, statement):
        result = await settle(db.execute(sqlalchemy.text(statement)))
        return result.scalar() if result.returns_rows else None


def pytest_generate_tests(metafunc):
    """The marker `only` names words of the sites that a test is for."""
    words = [word for marker in metafunc.definition.iter_markers("only") for word in marker.args]
    metafunc.parametrize("site", [name for name in SITES if all(word in name for word in words)], indirect=True)


def pytest_configure(config):
    config.addinivalue_line("markers", "only(*words): the test is for the sites with these words")


def pytest_pyfunc_call(pyfuncitem):
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}
    LOOP.run_until_complete(pyfuncitem.obj(**arguments))
    return True


@pytest.fixture(scope="session")
def clients():
    """The blocking client and the asyncio client."""
    stack = AsyncExitStack()
    with Cluster() as cluster:
        blocking = cluster.connect("billing", owns=["billing.>"], sends=["billing.>"])
        yield blocking, LOOP.run_until_complete(enter(stack, sealmq.aio.connect(cluster.add_service("billing"))))
        LOOP.run_until_complete(stack.aclose())


@pytest.fixture(scope="session")
def read_value():
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as observer:
        yield lambda query: observer.execute(query).fetchone()[0]


@pytest.fixture
def site(request, clients, read_value):
    read_value("SELECT 1; DELETE FROM sealmq.inbox; DELETE FROM sealmq.outbox; DELETE FROM charges")
    opened = (SQLAlchemySite if "SQLAlchemy" in request.param else PsycopgSite)(request.param)
    opened.mq = clients[opened.is_async]
    stack = AsyncExitStack()
    LOOP.run_until_complete(opened.open(stack))
    yield opened
    left_open = read_value("SELECT count(*) FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'")
    LOOP.run_until_complete(stack.aclose())
    assert left_open == 0


@pytest.fixture
def count_rows(read_value):
    """Returns the rows of the inbox, the charges and the outbox."""
    query = """SELECT ARRAY[(SELECT count(*) FROM sealmq.inbox), (SELECT count(*) FROM charges),
        (SELECT count(*) FROM sealmq.outbox)]"""
    return lambda: read_value(query)
