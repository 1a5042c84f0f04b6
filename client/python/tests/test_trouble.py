"""Processes that are frozen or broken, a directory that is deleted, and a cluster that is down."""

import asyncio
import contextlib
import io
import logging
import os
import resource
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from helpers import PATIENCE, Blocking, eventually, find_sidecars, freeze, is_empty, kill_sidecar, working

import sealmq
import sealmq.aio
from sealmq.testing import Cluster


def receive_all(mq, mailbox, count):
    received = []
    eventually(lambda: received.extend(mq.receive(mailbox, max_messages=100, wait=1)) or len(received) >= count)
    mq.ack(*received)
    return received


def test_a_frozen_process_keeps_only_the_jobs_that_were_written_to_it(programs, owner, box):
    programs.write(
        """
        import sealmq.aio
        def handle(m):
            os.write(1, m.body[:5] + b"\\n")
        handlers = {f"{BOX}.{sys.argv[1]}.{name}": handle for name in ("busy", "idle.>")}
        if sys.argv[1] == "blocking":
            sealmq.connect().work_all(handlers, concurrency=8)
        asyncio.run(sealmq.aio.connect().work_all(handlers, concurrency=8))
        """
    )
    frozen = {}
    for kind in ("blocking", "asyncio"):  # They share the wait.
        busy, idle = (owner.ensure_mailbox(f"{box}.{kind}.{name}", lease=600).name for name in ("busy", "idle.a"))
        program = programs.run("app.py", kind)
        for mailbox in (busy, idle):
            owner.send(mailbox, "first")
            assert program.read() == "first"
            eventually(lambda mailbox=mailbox: is_empty(owner, mailbox))
        freeze(program.pid)
        owner.send_batch(busy, ["large" * 200_000] * 4)  # The first of them fills the socket.
        eventually(lambda busy=busy: owner.show_mailbox(busy).leased > 0)
        frozen[program] = busy, idle
    for busy, _ in frozen.values():
        assert [m.attempt for m in receive_all(owner, busy, 3)] == [1] * 3
    time.sleep(sealmq._jobs.BEAT_EVERY + 1)  # The other worker's last heartbeat may have been so much later.
    for program, (busy, idle) in frozen.items():
        owner.send_batch(idle, ["other"] * 20)
        assert [m.attempt for m in receive_all(owner, idle, 20)] == [1] * 20
        assert owner.show_mailbox(busy).leased == 1
        program.send_signal(signal.SIGCONT)
        assert program.read() == "large"
        owner.send(idle, "again")
        assert program.read() == "again"


@pytest.fixture
def heartbeats(monkeypatch):
    """Counts the heartbeats, which come often. Its `route` replaces their path."""

    class Heartbeats:
        count = 0
        route = None

    def send(worker, real=sealmq._jobs.send_heartbeat):
        Heartbeats.count += 1
        call = real(worker)
        call.path = Heartbeats.route or call.path
        return call

    monkeypatch.setattr(sealmq._jobs, "BEAT_EVERY", 0.1)
    monkeypatch.setattr(sealmq._jobs, "send_heartbeat", send)
    return Heartbeats


def test_an_idle_worker_sends_heartbeats_and_leaves_a_sidecar_that_disowns_it(billing, box, heartbeats, caplog):
    with working(billing, box, print):
        eventually(lambda: heartbeats.count >= 3)
        assert "waits for its sidecar" not in caplog.text
        heartbeats.route = "/v1/workers/another/heartbeat"
        eventually(lambda: "waits for its sidecar" in caplog.text)


def test_a_worker_refuses_a_sidecar_that_takes_no_heartbeats(billing, billing_file, box, heartbeats):
    async def work():
        async with sealmq.aio.connect(billing_file) as mq:
            await mq.work(box, handle)

    async def handle(m):
        pass

    heartbeats.route = "/v1/unknown"
    for start in (lambda: billing.work(box, print), lambda: asyncio.run(work())):
        with pytest.raises(sealmq.SealMQError, match="Upgrade the sidecar"):
            start()


def test_a_broken_fork_kills_no_good_job(programs, owner, box):
    owner.ensure_mailbox(box, failures=5)
    program = programs.start(
        """
        import logging
        logging.disable()
        mq = sealmq.connect()
        is_broken = os.fork() == 0
        def handle(m):
            if is_broken:
                os.write(1, b"broken\\n")
                raise ValueError
            os.write(1, b"healthy\\n")
            time.sleep(0.03)
        mq.work(BOX, handle)
        """
    )
    seen = set()
    eventually(lambda: owner.send(box, "first") and seen.add(program.read()) or len(seen) == 2)
    owner.send_batch(box, ["good"] * 100)
    eventually(lambda: is_empty(owner, box))
    assert [m for m in owner.dead_letters(box) if m.message.text() == "good"] == []
    assert len(find_sidecars(programs.runtime_dir)) == 1


def test_a_job_that_was_never_written_does_not_fail_by_the_time_limit(programs, owner, box):
    owner.ensure_mailbox(box, failures=1)
    options = "concurrency=4, time_limit=2, grace=0, own_process=False"
    program = programs.start(f"sealmq.connect().work(BOX, lambda m: print('ok'), {options})")
    owner.send(box, b"")
    assert program.read() == "ok"
    eventually(lambda: is_empty(owner, box))
    freeze(program.pid)
    owner.send_batch(box, [b"x" * 1_000_000] * 4)  # The first of them fills the socket.
    eventually(lambda: (shown := owner.show_mailbox(box)).dead and not shown.leased)
    assert owner.show_mailbox(box).dead == 1


def test_a_burst_leaves_few_connections_and_none_is_used_after_a_pause(billing_file, box, programs, monkeypatch):
    def list_sockets():
        found = set()
        for path in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # It has just been closed.
                found.add(os.readlink(path))
        return {name for name in found if name.startswith("socket:")}

    if sys.platform != "linux":
        pytest.skip("only Linux shows the sockets of a process")
    with sealmq.connect(billing_file, runtime_dir=programs.runtime_dir) as mq, ThreadPoolExecutor(200) as pool:
        (pid,) = find_sidecars(programs.runtime_dir)
        mq.send(box, b"")
        receiving = [pool.submit(mq.receive, box + ".>", wait=2) for _ in range(200)]
        assert [call.result() for call in receiving] == [[]] * 200
        eventually(lambda: len(list_sockets()) < 100)
        before = list_sockets()
        monkeypatch.setattr(sealmq._pool, "read_clock", lambda real=sealmq._pool.read_clock: real() + 2)
        mq.send(box, b"")
        assert list_sockets() - before


def empty(directory, pid):
    for path in directory.iterdir():
        path.unlink()


def remove(directory, pid):
    directory.rename(directory.with_name("deleted"))  # A removal file by file could meet the child's repair.
    shutil.rmtree(directory.with_name("deleted"))


def fill(directory, pid):
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))  # Every write to a file fails.


@pytest.mark.parametrize("damage", [empty, remove, fill])
def test_the_child_survives_its_directory_with_its_pins(connect, sealmq_cluster, programs, damage):
    if damage is fill and sys.platform != "linux":
        pytest.skip("only Linux can limit another process")
    text = sealmq_cluster.add_service("billing", owns=["billing.>"], sends=["shop.>"]).read_text()
    shop = sealmq_cluster.connect("shop", owns=["shop.>"], sends=["billing.>"])
    shop.ensure_mailbox("shop.unused")
    trusts = []

    def pass_job():
        count = len(trusts)
        shop.send("billing.orders", b"")
        eventually(lambda: len(trusts) > count and is_empty(mq, "billing.orders"))

    with connect(credentials=text, runtime_dir=programs.runtime_dir) as mq:
        mq.ensure_mailbox("billing.orders")
        with working(mq, "billing.orders", lambda m: trusts.append(m.trust)):
            pass_job()
            ((pid, _),) = find_sidecars(programs.runtime_dir).items()
            (directory,) = Path(programs.runtime_dir).iterdir()
            damage(directory, pid)
            with ThreadPoolExecutor(8) as pool:  # These need new connections, and a new pin.
                assert len(list(pool.map(lambda _: mq.send("shop.unused", b""), range(8)))) == 8
            pass_job()
            assert list(find_sidecars(programs.runtime_dir)) == [pid]
            eventually((directory / "api.sock").exists)
            kill_sidecar(programs.runtime_dir)
            eventually(mq.is_ready)
            pass_job()
    assert trusts == ["new", "pinned", "pinned"]


def test_a_child_that_was_replaced_exits_and_leaves_the_directory(billing_file, box, programs, monkeypatch):
    monkeypatch.setattr(sealmq._child, "_REPAIR_SECONDS", 0.1)
    with sealmq.connect(billing_file, runtime_dir=programs.runtime_dir) as mq:
        (first,) = find_sidecars(programs.runtime_dir)
        (directory,) = Path(programs.runtime_dir).iterdir()
        freeze(first)
        empty(directory, first)
        mq.send(box, b"")
        os.kill(first, signal.SIGCONT)
        eventually(lambda: first not in find_sidecars(programs.runtime_dir))
        assert ((directory / "api.sock").exists(), len(find_sidecars(programs.runtime_dir))) == (True, 1)


def test_the_child_does_not_listen_in_a_directory_that_others_can_enter(billing_file, programs, caplog):
    with sealmq.connect(billing_file, runtime_dir=programs.runtime_dir):
        (pid,) = find_sidecars(programs.runtime_dir)
        (directory,) = Path(programs.runtime_dir).iterdir()
        freeze(pid)
        empty(directory, pid)
        directory.chmod(0o777)
        os.kill(pid, signal.SIGCONT)
        eventually(lambda: "cannot repair" in caplog.text)
        assert list(directory.iterdir()) == []


def test_sends_need_not_wait_through_an_outage(sealmq_cluster):
    path = sealmq_cluster.add_service("shop", owns=["shop.>"], sends=["shop.>"])
    with contextlib.ExitStack() as stack:
        patient, hasty = (
            [stack.enter_context(mq) for mq in (sealmq.connect(path, **o), Blocking(sealmq.aio.connect(path, **o)))]
            for o in ({"timeout": 600}, {"timeout": 600, "outage_timeout": 1})
        )
        patient[0].ensure_mailbox("shop.jobs")
        for mq in patient + hasty:
            eventually(mq.is_ready)
            mq.send("shop.jobs", b"", timeout=PATIENCE)
        sealmq_cluster._stop()
        calls = [("send", "shop.jobs", b""), ("send_batch", "shop.jobs", [b""]), ("publish", "shop.>", b"")]
        with ThreadPoolExecutor(1) as pool:
            for clients, options in ((patient, {"timeout": 0.1}), (hasty, {})):
                for mq in clients:
                    if clients is hasty:
                        eventually(lambda mq=mq: not mq.is_ready())
                    for name, *arguments in calls:
                        error = pool.submit(getattr(mq, name), *arguments, **options).exception(PATIENCE)
                        assert isinstance(error, sealmq.UnavailableError | sealmq.BatchError)


def test_a_send_with_a_timeout_does_not_wait_for_a_frozen_child(connect, billing_file, box, programs):
    with connect(billing_file, runtime_dir=programs.runtime_dir, timeout=600) as mq, ThreadPoolExecutor(3) as pool:
        (pid,) = find_sidecars(programs.runtime_dir)
        freeze(pid)
        try:
            bodies = [b"", b"x" * 1_000_000, io.BytesIO(b"x" * 3_000_000)]
            sends = [pool.submit(mq.send, box, body, timeout=0.1) for body in bodies]
            errors = [sending.exception(PATIENCE) for sending in sends]
            assert [(error.code, error.outcome) for error in errors] == [("timeout", "unknown")] * 3
        finally:
            os.kill(pid, signal.SIGCONT)


@pytest.mark.parametrize("options", [{"outage_timeout": 0}, {"outage_timeout": 1, "url": "http://127.0.0.1:1"}])
def test_an_outage_timeout_that_cannot_work_is_refused(billing_file, options):
    with pytest.raises(sealmq.ConfigError, match="outage_timeout"):
        sealmq.connect(None if "url" in options else billing_file, **options)


def test_the_test_cluster_ends_with_a_test_that_is_killed(programs):
    def count_nodes():
        lines = subprocess.run(["ps", "-axww", "-o", "args="], capture_output=True, text=True, check=True).stdout
        return lines.count(f"dev --data {programs.runtime_dir}/")

    program = programs.start("import sealmq.testing\ncluster = sealmq.testing.Cluster()\nprint('up')\ntime.sleep(600)")
    assert (program.read(), count_nodes()) == ("up", 1)
    program.kill()
    eventually(lambda: count_nodes() == 0 and os.listdir(programs.runtime_dir) == [])


def test_a_frozen_start_is_no_outage(connect, programs):
    with Cluster() as cluster:
        cluster.connect("billing", owns=["billing.>"]).ensure_mailbox("billing.orders")
        path = cluster.add_service("billing")
        nodes = int(subprocess.check_output(["pgrep", "-P", str(os.getpid()), "-f", f"dev --data {path.parent}/"]))
        freeze(nodes)  # The child must not connect before it is frozen.
        with connect(path, outage_timeout=5, runtime_dir=programs.runtime_dir) as mq, ThreadPoolExecutor(1) as pool:
            (child,) = find_sidecars(programs.runtime_dir)
            freeze(child)
            sending = pool.submit(mq.send, "billing.orders", b"")
            time.sleep(6)
            os.kill(child, signal.SIGCONT)
            time.sleep(0.3)
            os.kill(nodes, signal.SIGCONT)
            sending.result(PATIENCE)


@pytest.mark.parametrize("client", ["sealmq", "sealmq.aio"])
def test_a_receive_ends_under_a_frozen_clock(programs, client):
    program = programs.start(
        f"""
        time.monotonic = lambda now=time.monotonic(): now  # freezegun does this.
        import sealmq.aio
        found = {client}.connect().receive(BOX, wait=1)
        print(found if isinstance(found, list) else asyncio.run(found))
        """
    )
    assert program.read() == "[]"


def test_a_worker_finds_its_new_child_under_a_frozen_clock(programs, owner, box):
    owner.send(box, "first")
    program = programs.start(
        """
        time.monotonic = lambda now=time.monotonic(): now
        sealmq.connect().work(BOX, lambda m: print(m.text()))
        """
    )
    assert program.read() == "first"
    eventually(lambda: is_empty(owner, box))
    kill_sidecar(programs.runtime_dir)
    owner.send(box, "second")
    assert program.read() == "second"


def test_asyncio_starts_and_closes_while_the_thread_pool_is_full(billing_file, box):
    async def use_client():
        async with sealmq.aio.connect(billing_file) as mq:
            await mq.send(box, b"")

    async def main():
        loop, go_on = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        loop.run_in_executor(None, go_on.wait)
        using = asyncio.ensure_future(use_client())
        done, _ = await asyncio.wait([using], timeout=PATIENCE)
        go_on.set()
        await using
        assert done

    asyncio.run(main())


def test_the_error_of_a_worker_in_a_task_is_logged(billing_file, box, caplog):
    async def main():
        async with sealmq.aio.connect(billing_file) as mq:
            task = asyncio.ensure_future(mq.work(box + ".missing", print))
            await asyncio.wait([task])
            assert [r.levelname for r in caplog.records if "not_found" in r.getMessage()] == ["ERROR"]
            assert task.exception().code == "not_found"

    asyncio.run(main())


def test_close_waits_for_the_log_of_the_child(connect, billing_file, box, caplog):
    """A short program would otherwise lose a warning that comes only once, such as that of a new owner."""
    is_closing, logged = threading.Event(), []
    earlier = set(threading.enumerate())

    def log_late(record):
        if threading.current_thread() not in earlier and not logged:
            is_closing.wait(PATIENCE)
            time.sleep(0.2)
            logged.append(record)
        return True

    log = logging.getLogger("sealmq.sidecar")
    caplog.set_level(logging.INFO, log.name)
    log.addFilter(log_late)
    try:
        with connect(billing_file) as mq:
            mq.send(box, "the child logs its connections")
            is_closing.set()
        assert logged
    finally:
        log.removeFilter(log_late)
