"""Workers that own their process. test/frameworks/test_hangs.py runs them under a supervisor."""

import asyncio
import os
import re
import shutil
import signal
import subprocess
import sys
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import PATIENCE, eventually, is_empty, working

import sealmq
import sealmq.aio

# A program defines `handle`, and calls `work`. Its asyncio form runs the handler in a thread.
CLIENTS = {
    "blocking": """
        from threading import Event
        def work(mailboxes={BOX: {}}, **options):
            with sealmq.connect() as mq:
                handlers = {name: sealmq.Handler(handle, **own) for name, own in mailboxes.items()}
                mq.work_all(handlers, **options)
        """,
    "asyncio": """
        import sealmq.aio
        from asyncio import Event
        def handle_in_thread(m):
            return asyncio.to_thread(handle, m)
        def work(mailboxes={BOX: {}}, **options):
            async def main():
                async with sealmq.aio.connect() as mq:
                    handlers = {name: sealmq.Handler(handle_in_thread, **own) for name, own in mailboxes.items()}
                    await mq.work_all(handlers, **options)
            asyncio.run(main())
        """,
}
PRELUDE = """
def say(text):
    os.write(1, f"{text}\\n".encode())
def await_file(name):
    while not os.path.exists(name):
        time.sleep(0.01)
"""


@pytest.fixture(params=CLIENTS)
def start(request, programs):
    """Starts a program with each client. Its standard error goes to a file."""

    def start_program(source, **options):
        with open(programs.directory / "errors", "w") as errors:
            parts = (PRELUDE, CLIENTS[request.param], source)
            return programs.start("".join(map(textwrap.dedent, parts)), stderr=errors, **options)

    return start_program


def read_errors(programs):
    return (programs.directory / "errors").read_text()


def list_states(mq, mailbox):
    return [(m.state, m.failures) for m in mq.peek(mailbox)]


def is_running(pid):
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True).stdout.strip()
    return bool(state) and not state.startswith("Z")


def test_an_overdue_job_fails_only_after_the_jobs_of_all_mailboxes(start, programs, owner, box):
    second = owner.ensure_mailbox(box + ".second").name
    owner.ensure_mailbox(box, backoff=3600, backoff_max=3600)
    owner.send(second, "long")
    programs.environment.pop("PYTHONUNBUFFERED")
    program = start(
        """
        def handle(m):
            if m.text() == "long":
                say("started")
                await_file("go_on")
                print("buffered")
            else:  # It returns as if it had succeeded.
                while not m.cancelled:
                    time.sleep(0.01)
                say("cancelled")
        work({BOX: dict(time_limit=1, grace=0), BOX + ".second": {}}, grace=60, concurrency=2)
        """
    )
    assert program.read() == "started"
    owner.send(box, "secret")
    assert program.read() == "cancelled"
    assert owner.receive(box, wait=3) == []
    owner.send(second, "too late")
    assert list_states(owner, box) == [("leased", 0)]
    (programs.directory / "go_on").touch()
    assert (program.wait(PATIENCE), program.read()) == (1, "buffered")
    assert [(m.message.text(), m.attempts) for m in owner.peek(second)] == [("too late", 0)]
    assert [m.last_error for m in owner.peek(box)] == ["timeout: the job exceeded its time limit of 1s"]
    assert owner.receive(box, wait=10) == []  # The mailbox's backoff is longer than the exit.
    assert list_states(owner, box) == [("delayed", 1)]
    errors = read_errors(programs)
    assert "time limit of 1s" in errors and "in handle" in errors
    assert "secret" not in errors and box not in errors


def test_all_descendants_end_and_no_other_process(start, programs, owner, box):
    owner.send(box, b"")
    with subprocess.Popen(["sleep", "600"], preexec_fn=os.setpgrp) as stranger:
        try:
            program = start(
                f"""
                import multiprocessing, subprocess
                def handle(m):
                    say(subprocess.Popen(["sleep", "600"], start_new_session=True, env={{}}).pid)
                    subprocess.Popen("trap '' TERM; env -i sleep 600 & echo $!; wait", shell=True)
                    subprocess.run("sleep 600 & echo $!" if sys.platform == "linux" else "echo 0", shell=True)
                    pool = multiprocessing.get_context("fork").Pool(1)
                    say(pool.apply(os.getpid))
                    subprocess.run(["sleep", "600"])
                    say("woken")
                def kill_slowly(pid, number, kill=os.kill):  # as on a busy machine
                    kill(pid, number)
                    until = time.monotonic() + 0.02 * (number == 9)
                    while time.monotonic() < until:
                        pass
                os.kill = kill_slowly
                os.setpgid(0, {stranger.pid})
                work(time_limit=5)
                """,
                start_new_session=False,
            )
            pids = [int(program.read()) for _ in range(4)]
            assert program.wait(PATIENCE) == 1
            eventually(lambda: not any(map(is_running, filter(None, pids))))
            assert (stranger.poll(), program.lines.empty()) == (None, True)
        finally:
            os.killpg(stranger.pid, signal.SIGKILL)
    assert list_states(owner, box)[0][1] == 1


def test_a_pool_with_the_default_start_method_ends(start, owner, box):
    """On Linux, its processes are children of a fork server, which is older than the worker here."""
    owner.send(box, b"")
    program = start(
        """
        from concurrent.futures import ProcessPoolExecutor
        def handle(m):
            pool.submit(time.sleep, 600).result()
        if __name__ == "__main__":
            pool = ProcessPoolExecutor(1)
            say(pool.submit(os.getpid).result())
            work(time_limit=1, grace=0)
        """
    )
    pid = int(program.read())
    assert program.wait(PATIENCE) == 1
    eventually(lambda: not is_running(pid))
    assert [m.last_error for m in owner.peek(box)] == ["timeout: the job exceeded its time limit of 1s"]


def test_the_first_process_of_a_container_gets_its_verdict_out(programs, owner, box):
    unshare = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "--mount-proc", "true"]).returncode:
        pytest.skip("this machine allows no PID namespace")
    owner.ensure_mailbox(box, failures=1)
    owner.send(box, b"")
    programs.write("sealmq.connect().work(BOX, lambda m: time.sleep(600), time_limit=0.5)")

    def run(*flags):
        command = [*unshare, *flags, sys.executable, "app.py"]
        # The end of the namespace kills the sidecar, which then leaves its directory.
        variables = programs.environment | {"TMPDIR": f"{programs.runtime_dir}/c"}
        os.makedirs(variables["TMPDIR"], exist_ok=True)
        options = {"cwd": programs.directory, "env": variables, "timeout": PATIENCE}
        return subprocess.run(command, capture_output=True, text=True, **options)

    assert "needs /proc" in run().stderr
    assert run("--mount-proc").returncode == 1
    assert ["time limit of 0.5s" in m.last_error for m in owner.dead_letters(box)] == [True]


def test_jobs_that_hang_together_cost_one_failure(start, owner, box):
    owner.send_batch(box, [b""] * 3)
    program = start(
        """
        def handle(m):
            time.sleep(600)
        work(time_limit=3, concurrency=3, lease=3600)
        """
    )
    assert program.wait(PATIENCE) == 1
    eventually(lambda: not owner.show_mailbox(box).leased)
    assert sorted(m.failures for m in owner.peek(box)) == [0, 0, 1]


@pytest.mark.parametrize("expiry", ["crash", "failure"])
def test_a_held_gil_ends_the_process_as_a_crash(start, programs, owner, box, expiry):
    owner.ensure_mailbox(box, lease_expiry=expiry)
    owner.send(box, b"")
    program = start(
        """
        import ctypes
        def handle(m):
            if not os.fork():  # The timer must outlast a fork.
                os._exit(0)
            ctypes.PyDLL(None).sleep(600)
        work(time_limit=0.5, grace=0, lease=3600)
        """
    )
    assert (program.wait(PATIENCE), "in handle" in read_errors(programs)) == (1, True)
    eventually(lambda: not owner.show_mailbox(box).leased)
    assert [m.failures for m in owner.peek(box)] == [int(expiry == "failure")]


def test_a_blocked_event_loop_fails_no_job_and_leaves_no_child(programs, owner, box):
    owner.send_batch(box, ["innocent", "blocks"])
    program = programs.start(
        """
        import sealmq.aio, subprocess
        async def handle(m):
            if m.text() == "blocks":
                subprocess.run("echo $$; exec sleep 600", shell=True)
            await asyncio.sleep(600)
        asyncio.run(sealmq.aio.connect().work(BOX, handle, time_limit=3, grace=0, concurrency=2))
        """
    )
    child = int(program.read())
    assert program.wait(PATIENCE) == 1
    eventually(lambda: not owner.show_mailbox(box).leased and not is_running(child))
    assert [m.failures for m in owner.peek(box)] == [0, 0]


LIBRARY = """
def flush_traces(number, frame):
    say("flushed")
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
signal.signal(signal.SIGTERM, flush_traces)
def handle(m):
    say("started")
    await_file("go_on")
    say("finished")
"""


@pytest.mark.parametrize("options", ["", "time_limit=600", "stop=Event(), own_process=True"])
def test_sigterm_reaches_a_library_after_a_graceful_stop(start, programs, owner, box, options):
    owner.send(box, b"")
    program = start(LIBRARY + f"work({options})")
    assert program.read() == "started"
    program.terminate()
    assert owner.receive(box, wait=1) == []
    (programs.directory / "go_on").touch()
    assert (program.read(), program.read(), program.wait(PATIENCE)) == ("finished", "flushed", -signal.SIGTERM)
    assert (is_empty(owner, box), read_errors(programs)) == (True, "")


def test_a_job_that_outlasts_a_stop_ends_the_process_without_a_failure(start, owner, box):
    owner.send(box, b"")
    program = start(LIBRARY + "work(time_limit=600, grace=0.5, lease=3600)")
    assert program.read() == "started"
    program.terminate()
    assert (program.read(), program.wait(PATIENCE)) == ("flushed", -signal.SIGTERM)
    assert list_states(owner, box) == [("delayed", 0)]


def test_a_worker_with_an_event_leaves_sigterm_to_the_application(start, programs, owner, box):
    owner.send(box, b"")
    program = start(LIBRARY + "signal.signal(signal.SIGTERM, lambda *_: say('own'))\nwork(stop=Event())")
    assert program.read() == "started"
    program.terminate()
    assert program.read() == "own"


def test_calls_that_overlap_pass_sigterm_on_after_the_last(programs, owner, box):
    owner.send(box, b"")
    source = f"""
        import sealmq.aio
        async def main():
            async with sealmq.aio.connect() as mq:
                idle = mq.work({owner.ensure_mailbox(box + ".idle").name!r}, print)
                await asyncio.gather(idle, mq.work(BOX, lambda m: asyncio.to_thread(handle, m)))
        asyncio.run(main())
        """
    program = programs.start(PRELUDE + LIBRARY + textwrap.dedent(source))
    assert program.read() == "started"
    program.terminate()
    assert owner.receive(box, wait=1) == []
    (programs.directory / "go_on").touch()
    assert (program.read(), program.read(), program.wait(PATIENCE)) == ("finished", "flushed", -signal.SIGTERM)
    assert is_empty(owner, box)


def test_the_log_explains_a_refusal_but_names_no_mailbox(start, programs):
    program = start(
        """
        import contextlib
        handle = print
        for options in ({}, {"time_limit": 600, "stop": Event()}):
            with contextlib.suppress(sealmq.NotFoundError, sealmq.ConfigError):
                work({BOX + ".missing": {}}, **options)
        """
    )
    assert program.wait(PATIENCE) == 0
    first, second = read_errors(programs).splitlines()
    assert first.endswith("an error ends a worker: not_found") and "own_process=False" in second


def test_a_normal_return_leaves_no_timer_and_no_handler(start, owner, box):
    owner.send(box, b"")
    program = start(
        """
        def handle(m):
            os.kill(os.getpid(), signal.SIGTERM)
        before = dict(os.environ)
        work(time_limit=2, grace=2)
        say(signal.getsignal(signal.SIGTERM) == signal.SIG_DFL and os.environ == before)
        time.sleep(9)
        """
    )
    assert (program.read(), program.wait(PATIENCE), is_empty(owner, box)) == ("True", 0, True)


def test_a_fork_of_an_owner_is_an_ordinary_process(programs, owner, box):
    owner.send(box, b"")
    program = programs.start(
        """
        import multiprocessing, threading
        def work_in_fork():
            print(signal.getsignal(signal.SIGTERM) == signal.SIG_DFL)
            mq.send(BOX + ".second", b"")
            mq.work(BOX + ".second", lambda m: time.sleep(600), time_limit=0.5)
        def handle(m):
            fork = multiprocessing.get_context("fork").Process(target=work_in_fork)
            fork.start()
            fork.join()
            print(fork.exitcode)
            stop.set()
        mq, stop = sealmq.connect(), threading.Event()
        mq.ensure_mailbox(BOX + ".second")
        mq.work(BOX, handle, time_limit=600, stop=stop, own_process=True)
        """
    )
    assert (program.read(), program.read(), program.wait(PATIENCE)) == ("True", "1", 0)
    assert (is_empty(owner, box), list_states(owner, box + ".second")[0][1]) == (True, 1)


def test_an_owner_that_cannot_keep_its_promises_is_refused(billing, owner, box, monkeypatch):
    with ThreadPoolExecutor(1) as pool, pytest.raises(sealmq.ConfigError, match="main thread"):
        pool.submit(billing.work, box, print, own_process=True).result(PATIENCE)
    owner.send(box, b"")
    with working(billing, box, lambda m: None):
        eventually(lambda: is_empty(owner, box))
        with pytest.raises(sealmq.ConfigError, match="work_all"):
            owner.work(box, print, own_process=True)
    with monkeypatch.context() as patch, pytest.raises(sealmq.ConfigError, match="Windows"):
        patch.setattr(sys, "platform", "win32")
        owner.work(box, print, own_process=True)


def test_a_time_limit_under_pytest_needs_a_choice(owner, billing_file, box):
    async def work():
        async with sealmq.aio.connect(billing_file) as mq:
            await mq.work_all({box + ".missing": sealmq.Handler(print, time_limit=600)})

    for call in (lambda: owner.work(box + ".missing", print, time_limit=600), lambda: asyncio.run(work())):
        with pytest.raises(sealmq.ConfigError, match="pytest.*own_process=False"):
            call()
    for options in ({"time_limit": 0}, {"time_limit": 600, "own_process": False}):
        with pytest.raises(sealmq.NotFoundError):
            owner.work(box + ".missing", print, **options)


# The mailbox is missing, so a call that is admitted ends with not_found.
TRY_WORK = """
import sealmq.aio, threading
def report(error):
    os.write(1, f"{error.code} {'own_process=False' in error.hint}\\n".encode())
def try_work():
    try:
        sealmq.connect().work(BOX + ".missing", print, time_limit=600)
    except sealmq.SealMQError as error:
        report(error)
async def try_async_work():
    try:
        await sealmq.aio.connect().work(BOX + ".missing", print, time_limit=600)
    except sealmq.SealMQError as error:
        report(error)
async def app(scope, receive, send):
    await receive()
    await try_async_work()
"""
COMPANY = {
    "only imports": "import aiohttp.web, flask, gunicorn.arbiter, pytest, uvicorn; try_work()",
    "thread": "threading.Thread(target=try_work).start()",
    "Windows": "mq = sealmq.connect(); sealmq.connect = lambda: mq; sys.platform = 'win32'; try_work()",
    "another call": """
        mq = sealmq.connect()
        mq.send(BOX, b"")
        working = threading.Event()
        threading.Thread(target=mq.work, args=(BOX, lambda m: working.set()), daemon=True).start()
        working.wait()
        try_work()
        """,
    "uvicorn": "import uvicorn; uvicorn.run(app, uds='socket', lifespan='on')",
    "uvicorn as a task": """
        import uvicorn
        async def serve():
            await uvicorn.Server(uvicorn.Config(app, uds="socket", lifespan="off")).serve()
        async def main():
            await asyncio.gather(serve(), try_async_work())
        asyncio.run(main())
        """,
    "gunicorn": """
        from gunicorn.app.base import BaseApplication
        class Server(BaseApplication):
            def load_config(self):
                self.cfg.set("bind", "unix:socket")
            def load(self):
                try_work()
                return print
        Server().run()
        """,
    "aiohttp": """
        from aiohttp import web
        async def main():
            await (runner := web.AppRunner(web.Application())).setup()
            await web.UnixSite(runner, "socket").start()
            await try_async_work()
        asyncio.run(main())
        """,
}


@pytest.mark.parametrize("company", COMPANY)
def test_a_time_limit_ends_no_process_that_has_other_work(programs, company):
    program = programs.start(TRY_WORK + textwrap.dedent(COMPANY[company]))
    assert program.read() == ("not_found False" if company == "only imports" else "config True")


def test_no_other_worker_starts_beside_an_owner(owner, box):
    owner.ensure_mailbox(box, failures=1)
    owner.send(box, b"")
    stop = threading.Event()

    def handle(m):
        stop.set()
        owner.work(box, print, stop=stop)

    owner.work(box, handle, stop=stop, own_process=True)
    assert [bool(re.search("ConfigError.*work_all", m.last_error)) for m in owner.dead_letters(box)] == [True]


def test_ps_shows_what_proc_shows():
    """macOS has only ps."""
    with subprocess.Popen(["sleep", "600"]) as child:
        children = [p.command for p in sealmq._descendants._run_ps() if (p.pid, p.parent) == (child.pid, os.getpid())]
        child.kill()
    assert children == ["sleep 600"]
