"""What surrounds a job, and how its end is judged."""

import asyncio
import contextlib
import contextvars
import queue
import signal
import sys
import threading

import anyio
import flask
import pytest
from helpers import PATIENCE, eventually, is_empty

import sealmq
import sealmq.aio

tenant = contextvars.ContextVar("tenant")


@pytest.fixture(params=["blocking", "asyncio"])
def drain(request, owner, billing_file):
    """Runs workers in the caller's context until their mailboxes are empty. A handler is a plain function."""

    def are_empty(handlers):
        return all(is_empty(owner, mailbox) for mailbox in handlers)

    def run_blocking(handlers, **options):
        class Stop:
            def is_set(self):
                return are_empty(handlers)

        owner.work_all(handlers, stop=Stop(), **options)

    async def run_asyncio(handlers, **options):
        stop = asyncio.Event()
        waiting = asyncio.ensure_future(asyncio.to_thread(eventually, lambda: stop.is_set() or are_empty(handlers)))
        waiting.add_done_callback(lambda _: stop.set())
        try:
            async with sealmq.aio.connect(billing_file) as mq:
                await mq.work_all(handlers, stop=stop, **options)
        finally:
            stop.set()

    if request.param == "blocking":
        return run_blocking
    return lambda handlers, **options: asyncio.run(run_asyncio(handlers, **options))


def list_last_errors(mq, mailbox):
    return {m.message.text(): m.last_error for m in mq.dead_letters(mailbox)}


def test_no_job_sees_what_another_has_set(drain, owner, box):
    owner.send_batch(box, ["a", "b", "c"])
    seen = []
    tenant.set("caller")

    def handle(m):
        seen.append(tenant.get())
        tenant.set(m.text())

    drain({box: handle})
    assert (seen, tenant.get()) == (["caller"] * 3, "caller")


@pytest.fixture
def app():
    """A Flask application whose teardown closes `g.db`, and notes it in `closed`."""
    made = flask.Flask(__name__)
    made.closed = []

    @made.teardown_appcontext
    def close(error):
        db = flask.g.pop("db", None)
        made.closed.append((db, type(error).__name__))
        if db == "unclosable":
            raise OSError("cannot commit")

    return made


@pytest.mark.parametrize("concurrency", [1, 4])
def test_each_job_has_its_own_flask_context(drain, owner, box, app, concurrency):
    owner.ensure_mailbox(box, failures=1)
    owner.send_batch(box, ["inherits", "own", "fails", "unclosable"])
    seen = []

    def handle(m):
        seen.append((flask.current_app.name, flask.g.db, "job" in flask.g))
        flask.g.job = m
        if m.text() != "inherits":
            flask.g.db = m.text()
        if m.text() == "fails":
            raise ValueError

    with app.app_context():
        flask.g.db = "caller's"
        drain({box: handle}, concurrency=concurrency)
        assert (flask.g.db, seen) == ("caller's", [(app.name, "caller's", False)] * 4)
        closed = {(None, "NoneType"), ("own", "NoneType"), ("fails", "ValueError"), ("unclosable", "NoneType")}
        assert set(app.closed) == closed
    assert list_last_errors(owner, box) == {"fails": "ValueError", "unclosable": "OSError: cannot commit"}


def test_the_package_does_not_import_flask(programs):
    program = programs.start(
        """
        mq = sealmq.connect()
        mq.send(BOX, b"")
        mq.work(BOX, lambda m: print("flask" in sys.modules), concurrency=2)
        """
    )
    assert program.read() == "False"


def test_a_hook_surrounds_each_job_and_swallows_nothing(drain, owner, box):
    owner.ensure_mailbox(box, failures=1)
    owner.send_batch(box, ["fine", "reported", "replaced", "commit"])
    seen = {}

    @contextlib.contextmanager
    def around(m):
        tenant.set(m.text())
        try:
            yield
        except ValueError:
            if m.text() == "replaced":
                raise sealmq.NeverAgain("invalid") from None
        if m.text() == "commit":
            raise OSError("cannot commit")

    def handle(m):
        seen[m.text()] = tenant.get()
        if m.text() in ("reported", "replaced"):
            raise ValueError

    drain({box: handle}, around=around)
    assert list(seen) == list(seen.values()) == ["fine", "reported", "replaced", "commit"]
    errors = {"reported": "ValueError", "replaced": "invalid", "commit": "OSError: cannot commit"}
    assert list_last_errors(owner, box) == errors


@pytest.mark.parametrize("client", ["sealmq", "sealmq.aio"])
def test_a_fork_that_leaves_its_handler_runs_no_cleanup(programs, owner, box, client):
    owner.send(box, b"")
    program = programs.start(
        f"""
        import contextlib, sealmq.aio
        parent = os.getpid()
        @contextlib.contextmanager
        def around(m):
            try:
                yield
            finally:
                print("parent" if os.getpid() == parent else "fork")
        def handle(m):
            if not os.fork():
                sys.exit()
            os.wait()
        asyncio.run({client}.connect().work(BOX, handle, around=around))
        """
    )
    assert program.read() == "parent"


def test_a_wrong_hook_fails_no_job(drain, owner, box):
    def undecorated(m):
        yield

    owner.send(box, b"")
    for around in (undecorated, lambda m: None):
        with pytest.raises(TypeError, match="context manager"):
            drain({box: print}, around=around)
    assert [(m.state, m.failures) for m in owner.peek(box)] == [("ready", 0)]


def test_asyncio_awaits_a_hook_and_a_coroutine_that_the_handler_returns(billing_file, owner, box):
    owner.send(box, b"")
    stop, steps = asyncio.Event(), []

    @contextlib.asynccontextmanager
    async def around(m):
        steps.append("begin")
        yield
        steps.append("end")
        stop.set()

    async def store(m):
        steps.append("store")

    async def handle(m):
        return store(m)

    async def main():
        async with sealmq.aio.connect(billing_file) as mq:
            await mq.work(box, handle, around=around, stop=stop)

    asyncio.run(main())
    assert (steps, is_empty(owner, box)) == (["begin", "store", "end"], True)


def test_any_other_exception_only_fails_its_job(drain, owner, box):
    class Panic(BaseException):
        pass

    class Wrapper(Exception):
        def __getattr__(self, name):
            raise KeyError(name)

    errors = {
        "wrapper": Wrapper(),
        "panic": Panic(),
        "generator": GeneratorExit(),
        "never": ExceptionGroup("tasks", [sealmq.NotNow(1), ExceptionGroup("inner", [sealmq.NeverAgain("invalid")])]),
        "mixed": ExceptionGroup("tasks", [sealmq.NotNow(1), ValueError()]),
        "later": ExceptionGroup("tasks", [sealmq.NotNow(0)]),
    }
    owner.ensure_mailbox(box, failures=1)
    owner.send_batch(box, errors)

    def handle(m):
        if m.attempt == 1:
            raise errors[m.text()]

    drain({box: handle})
    last = list_last_errors(owner, box)
    assert (sorted(last), last["never"]) == (["generator", "mixed", "never", "panic", "wrapper"], "invalid")


def test_each_mailbox_can_have_its_own_options(owner, box):
    second = owner.ensure_mailbox(box + ".second").name
    together, hooked = threading.Barrier(3, timeout=PATIENCE), queue.SimpleQueue()
    owner.send(box, b"")
    owner.send_batch(second, [b""] * 2)
    stop = threading.Event()

    def handle(m):
        together.wait()
        stop.set()

    def around(m):
        return contextlib.nullcontext(hooked.put(m.mailbox))

    owner.work_all({box: handle, second: sealmq.Handler(handle, concurrency=2)}, around=around, stop=stop)
    assert (is_empty(owner, box), is_empty(owner, second), hooked.qsize()) == (True, True, 3)


def test_the_end_of_one_worker_stops_the_others(drain, owner, box):
    second = owner.ensure_mailbox(box + ".second").name
    owner.send(second, b"", delay=3600)
    owner.send(box, b"")
    with pytest.raises(SystemExit):
        drain({second: print, box: lambda m: sys.exit()})


@pytest.mark.parametrize(
    "work",
    [
        "sealmq.connect().work_all({BOX: handle, BOX + '.second': handle})",
        "asyncio.run(sealmq.aio.connect().work_all(dict.fromkeys([BOX, BOX + '.second'], handle_in_thread)))",
    ],
    ids=["blocking", "asyncio"],
)
def test_sigterm_stops_the_workers_of_all_mailboxes_gracefully(programs, owner, box, work):
    mailboxes = [box, owner.ensure_mailbox(box + ".second").name]
    for mailbox in mailboxes:
        owner.send(mailbox, b"")
    program = programs.start(
        f"""
        import sealmq.aio
        def handle(m):
            os.write(1, b"started\\n")
            while not os.path.exists("go_on"):
                time.sleep(0.01)
            time.sleep(0.3)
        def handle_in_thread(m):
            return asyncio.to_thread(handle, m)
        {work}
        """
    )
    assert (program.read(), program.read()) == ("started", "started")
    program.send_signal(signal.SIGTERM)
    (programs.directory / "go_on").touch()
    assert (program.wait(PATIENCE), [is_empty(owner, mailbox) for mailbox in mailboxes]) == (0, [True, True])


def test_a_process_that_outlives_sigterm_is_reported(programs):
    program = programs.start(
        """
        import logging, sealmq.aio
        logging.basicConfig(stream=sys.stdout)
        sealmq.aio._worker._EXIT_SECONDS = 0.1
        async def main():
            mq = sealmq.aio.connect()
            await mq.send(BOX, b"")
            await asyncio.gather(mq.work(BOX, lambda m: signal.raise_signal(signal.SIGTERM)), asyncio.sleep(600))
        asyncio.run(main())
        """
    )
    assert "other tasks keep the process alive" in program.read()


def test_a_cancelled_scope_of_anyio_stops_a_worker_gracefully(billing_file, owner, box):
    owner.send(box, b"")

    async def main():
        with anyio.CancelScope() as scope:

            async def handle(m):
                scope.cancel()
                await asyncio.sleep(0.3)

            async with sealmq.aio.connect(billing_file) as mq:
                await mq.work(box, handle)
        assert scope.cancelled_caught

    anyio.run(main)
    assert is_empty(owner, box)
