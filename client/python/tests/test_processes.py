"""Programs that crash, fork and get signals. After each test, the fixture checks that no child is left."""

import contextlib
import os
import signal
import socket
import stat
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from http.client import HTTPConnection
from pathlib import Path

import pytest
from helpers import PATIENCE, eventually, find_sidecars, freeze, is_empty, kill_sidecar

import sealmq

WORKERS = {
    "blocking": """
        with sealmq.connect() as mq:
            mq.work(BOX, handle, lease=LEASE, concurrency=4)
        """,
    "asyncio": """
        import sealmq.aio
        async def main():
            async with sealmq.aio.connect() as mq:
                await mq.work(BOX, lambda m: asyncio.to_thread(handle, m), lease=LEASE, concurrency=4)
        asyncio.run(main())
        """,
}
both_workers = pytest.mark.parametrize("worker", WORKERS.values(), ids=WORKERS)


def test_a_lease_lasts_while_a_handler_holds_the_gil(programs, owner, box):
    owner.send(box, b"")
    program = programs.start(
        """
        import ctypes
        LEASE = 2
        def handle(m):
            print("started")
            ctypes.PyDLL(None).sleep(5)  # PyDLL keeps the GIL.
            print("finished")
        """
        + WORKERS["blocking"]
    )
    assert program.read() == "started"
    assert owner.receive(box, wait=4) == []
    assert program.read() == "finished"
    eventually(lambda: is_empty(owner, box))
    assert program.lines.empty()


@both_workers
def test_leases_end_with_the_process_although_its_fork_lives(programs, owner, box, worker):
    owner.send(box, b"")
    program = programs.start(
        """
        import ctypes
        LEASE = 3600
        def handle(m):
            libc = ctypes.PyDLL(None)
            if libc.fork() == 0:  # This runs none of Python's hooks, so the fork keeps every socket.
                libc.sleep(600)
            print("forked")
            time.sleep(600)
        """
        + worker
    )
    assert program.read() == "forked"
    program.kill()  # It is not collected, so its process ID still exists.
    (m,) = owner.receive(box, wait=PATIENCE)
    assert m.attempt == 2
    assert find_sidecars(programs.runtime_dir), "the fork is still a user of the child"


@pytest.mark.parametrize("work", ["sealmq.connect().work(BOX, handle)", "asyncio.run(work())"])
def test_the_forks_of_a_handler_can_end(programs, owner, box, work):
    owner.send(box, b"")
    program = programs.start(
        f"""
        import sealmq.aio
        def handle(m):
            if not os.fork():
                sys.exit(3)
            print(os.waitstatus_to_exitcode(os.wait()[1]))
            if not os.fork():  # This C code never looks for the signals that Python handles.
                import ctypes, itertools
                kill, sleep = ctypes.PyDLL(None).kill, ctypes.PyDLL(None).sleep
                list(itertools.chain(map(kill, [os.getpid()], [signal.SIGTERM]), map(sleep, [600])))
            print(os.waitstatus_to_exitcode(os.wait()[1]))
        async def work():
            await sealmq.aio.connect().work(BOX, handle)
        {work}
        """
    )
    assert (program.read(), program.read()) == ("3", "-15")
    eventually(lambda: is_empty(owner, box))


def test_a_poison_message_becomes_a_dead_letter_alone(programs, owner, box):
    owner.ensure_mailbox(box, failures=1)
    owner.send_batch(box, ["a", "poison", "b"])
    programs.write(
        """
        LEASE = 3600
        def handle(m):
            if m.text() == "poison":
                os.kill(os.getpid(), signal.SIGKILL)
            time.sleep(0.2)
        """
        + WORKERS["blocking"]
    )

    def restart_until_done():
        if not programs.started or programs.started[-1].poll() is not None:
            programs.run("app.py")
        return is_empty(owner, box)

    eventually(restart_until_done)
    assert [m.message.text() for m in owner.dead_letters(box)] == ["poison"]


@both_workers
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_a_signal_to_all_processes_lets_the_job_finish(programs, owner, box, worker, number):
    second = owner.ensure_mailbox(box + ".second").name
    owner.send(box, b"")
    program = programs.start(
        """
        signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job inherits that it is ignored.
        LEASE = 3600
        sender = sealmq.connect()
        def handle(m):
            print("started")
            time.sleep(1)
            sender.send(BOX + ".second", b"")
        """
        + worker,
        stderr=subprocess.DEVNULL,
    )
    assert program.read() == "started"
    children = find_sidecars(programs.runtime_dir)
    for pid in (*children, program.pid):
        os.kill(pid, number)
    assert program.wait(PATIENCE) == (0 if number == signal.SIGTERM else -signal.SIGINT)
    assert (is_empty(owner, box), owner.show_mailbox(second).ready) == (True, 1)


def test_failures_are_visible_without_secrets(programs, owner, box):
    owner.send_batch(box, ["secret"] * 5)
    program = programs.start(
        """
        import threading
        stop, seen = threading.Event(), []
        def handle(m):
            seen.append(m)
            if len(seen) == 5:
                stop.set()
            raise ValueError(m.text())
        with sealmq.connect() as mq:
            mq.work(BOX, handle, stop=stop)
        """,
        stderr=subprocess.PIPE,
    )
    errors = program.stderr.read()
    assert (errors.count("a handler raised ValueError"), "in handle" in errors) == (1, True)
    assert "secret" not in errors and box not in errors


def test_the_child_is_private(connect, billing_file, programs):
    with connect(credentials=billing_file.read_text(), runtime_dir=programs.runtime_dir) as mq:
        eventually(mq.is_ready)
        (directory,) = Path(programs.runtime_dir).iterdir()
        assert stat.S_IMODE(directory.stat().st_mode) == 0o700
        assert [path.name for path in directory.iterdir() if path.is_file() and path.stat().st_size] == []
        ((_, command),) = find_sidecars(programs.runtime_dir).items()
        flags = f"--memory=1GiB --outage-timeout=0.000s --private {directory}"
        assert command.split()[2:] == f"--output json --timeout 30.000s sidecar {flags}".split()
        with socket.socket(socket.AF_UNIX) as stranger:
            stranger.connect(str(directory / "api.sock"))
            stranger.sendall(b"GET /v1/mailboxes HTTP/1.0\r\n\r\n")
            assert b" 401 " in stranger.recv(100)
    assert not directory.exists()


def test_a_restarted_child_has_the_learned_pins(sealmq_cluster, programs):
    sender = sealmq_cluster.connect("shop", sends=["billing.>"])
    text = sealmq_cluster.add_service("billing", owns=["billing.>"]).read_text()

    def learn_trust(mq):
        sender.send("billing.orders", b"")
        (m,) = mq.receive("billing.orders", wait=PATIENCE)
        m.ack()
        return m.trust

    with sealmq.connect(credentials=text, runtime_dir=programs.runtime_dir) as mq:
        mq.ensure_mailbox("billing.orders")
        assert learn_trust(mq) == "new"
        kill_sidecar(programs.runtime_dir)
        assert learn_trust(mq) == "pinned"
    with sealmq.connect(credentials=text) as mq:
        assert learn_trust(mq) == "new"


@pytest.mark.parametrize("key", [None, "order-17"])
def test_a_send_of_unknown_outcome_is_repeated_only_with_a_key(connect, billing_file, owner, box, programs, key):
    with connect(billing_file, runtime_dir=programs.runtime_dir) as mq, ThreadPoolExecutor(1) as pool:
        mq.show_mailbox(box)
        (pid,) = find_sidecars(programs.runtime_dir)
        freeze(pid)
        sending = pool.submit(mq.send, box, b"", idempotency_key=key)
        assert not wait([sending], 1).done
        kill_sidecar(programs.runtime_dir)
        error = sending.exception(PATIENCE)
        assert (error and (error.outcome, error.retryable)) == (None if key else ("unknown", False))
        assert mq.show_mailbox(box).ready == (1 if key else 0)


def test_asyncio_can_gather_more_sends_than_it_may_open_files(programs):
    program = programs.start(
        """
        import resource, sealmq.aio
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
        async def main():
            async with sealmq.aio.connect() as mq:
                print(len(await asyncio.gather(*(mq.send(BOX, b"") for _ in range(400)))))
        asyncio.run(main())
        """
    )
    assert (program.wait(PATIENCE), program.read()) == (0, "400")


def test_a_fork_keeps_the_child_after_its_parent(programs, owner, box):
    program = programs.start(
        """
        mq = sealmq.connect()
        mq.send(BOX, "parent")
        if os.fork():
            mq.close()
        else:
            sys.stdin.readline()
            mq.send(BOX, "fork")
            print("sent")
        """,
        stdin=subprocess.PIPE,
    )
    assert program.wait(PATIENCE) == 0
    assert len(find_sidecars(programs.runtime_dir)) == 1
    program.stdin.close()
    assert program.read() == "sent"
    eventually(lambda: not find_sidecars(programs.runtime_dir))


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_multiprocessing(programs, owner, box, method):
    program = programs.start(
        f"""
        import multiprocessing
        mq = sealmq.connect()
        def send(n):
            return mq.send(BOX, str(n)).id
        if __name__ == "__main__":
            send(-1)
            with multiprocessing.get_context({method!r}).Pool(3) as pool:
                print(len(set(pool.map(send, range(60), 1))))
            send(-2)
        """
    )
    assert (program.read(), program.wait(PATIENCE), owner.show_mailbox(box).ready) == ("60", 0, 62)
    eventually(lambda: not find_sidecars(programs.runtime_dir))


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as opened:
        yield opened


def call_server(listener, times):
    def post(_):
        with contextlib.closing(HTTPConnection(*listener.getsockname(), timeout=PATIENCE)) as connection:
            connection.request("POST", "/")
            return connection.getresponse().status

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(post, range(times))) == [200] * times


def test_gunicorn_with_preload(programs, owner, box, listener):
    programs.write(
        """
        mq = sealmq.connect()
        mq.send(BOX, "master")
        def app(environ, start_response):
            mq.send(BOX, "worker")
            start_response("200 OK", [])
            return []
        """
    )
    fd = listener.fileno()
    server = programs.run("-m", "gunicorn", "--preload", "--workers=3", f"--bind=fd://{fd}", "app:app", pass_fds=[fd])
    call_server(listener, 20)
    kill_sidecar(programs.runtime_dir)
    call_server(listener, 20)
    eventually(lambda: len(find_sidecars(programs.runtime_dir)) == 1)
    server.send_signal(signal.SIGHUP)  # This replaces the workers, among them the one that has restarted the child.
    call_server(listener, 20)
    server.terminate()
    assert (server.wait(PATIENCE), owner.show_mailbox(box).ready) == (0, 61)
    eventually(lambda: not find_sidecars(programs.runtime_dir))


def test_uvicorn(programs, owner, box, listener):
    programs.write(
        """
        import sealmq.aio
        mq = sealmq.aio.connect()
        async def app(scope, receive, send):
            if scope["type"] == "http":
                await mq.send(BOX, "request")
                await send({"type": "http.response.start", "status": 200})
                await send({"type": "http.response.body"})
                return
            async with mq:
                await receive()
                worker = asyncio.ensure_future(mq.work(BOX, lambda m: mq.send(BOX + ".second", m.body)))
                await send({"type": "lifespan.startup.complete"})
                await receive()
            await worker
            os.write(1, b"stopped\\n")  # The two writes of print could mix with those of the other worker.
            await send({"type": "lifespan.shutdown.complete"})
        """
    )
    second, fd = owner.ensure_mailbox(box + ".second").name, listener.fileno()
    server = programs.run("-m", "uvicorn", "--workers=2", f"--fd={fd}", "--no-access-log", "app:app", pass_fds=[fd])
    call_server(listener, 20)
    eventually(lambda: owner.show_mailbox(second).ready == 20 and len(find_sidecars(programs.runtime_dir)) == 2)
    server.terminate()
    assert (server.read(), server.read(), is_empty(owner, box)) == ("stopped", "stopped", True)
    server.wait(PATIENCE)
    eventually(lambda: not find_sidecars(programs.runtime_dir))
