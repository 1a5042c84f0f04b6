"""Workers in this process, with both clients."""

import asyncio
import collections
import contextlib
import os
import queue
import signal
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import PATIENCE, Blocking, eventually, find_sidecars, freeze, is_empty, kill_sidecar, working
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import sealmq
import sealmq.aio

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


def test_results(billing, box, caplog):
    billing.ensure_mailbox(box, failures=3)
    billing.send_batch(box, ["fine", "fails", "later", "never"])
    seen = collections.defaultdict(list)

    def handle(m):
        seen[m.text()].append((m.failures, m.last_try))
        if m.text() == "fails":
            raise ValueError("no such order")
        if m.text() == "later" and m.attempt < 5:
            raise sealmq.NotNow(0)
        if m.text() == "never":
            raise sealmq.NeverAgain("not an order")

    with working(billing, box, handle):
        eventually(lambda: is_empty(billing, box))
    once = [(0, False)]
    assert seen == {"fine": once, "never": once, "later": once * 5, "fails": [(0, False), (1, False), (2, True)]}
    assert [m.last_error for m in billing.dead_letters(box)] == ["ValueError: no such order", "not an order"]
    assert sum(record.exc_info is not None for record in caplog.records) == 4


def test_handlers_run_side_by_side_up_to_the_concurrency(billing, box):
    billing.send_batch(box, [b""] * 12)
    together, places, too_many = threading.Barrier(4, timeout=PATIENCE), threading.Semaphore(4), []

    def handle(m):
        too_many.append(not places.acquire(blocking=False))
        together.wait()
        places.release()

    with working(billing, box, handle, concurrency=4):
        eventually(lambda: is_empty(billing, box))
    assert too_many == [False] * 12


@pytest.mark.parametrize("how", ["raise", "nack"])
def test_an_ordering_key_waits_for_its_failed_message(billing, box, how):
    billing.send_batch(box, [sealmq.Outgoing(f"{key}{n}", order_key=key) for n in range(10) for key in "ab"])
    seen = []

    def handle(m):
        seen.append(m.text())
        if m.text() == "a3" and seen.count("a3") == 1:
            if how == "raise":
                raise ValueError
            m.nack(delay=0.2)

    with working(billing, box, handle, concurrency=4):
        eventually(lambda: is_empty(billing, box) and len(seen) >= 21)
    assert "".join(text[1] for text in seen if text[0] == "a") == "01233456789"
    assert "".join(text[1] for text in seen if text[0] == "b") == "0123456789"


def test_a_message_whose_nack_has_failed_is_not_acknowledged(billing, box):
    billing.ensure_mailbox(box, failures=1)
    billing.send(box, b"")

    def handle(m):
        with contextlib.suppress(sealmq.InvalidRequestError):
            m.nack(release=True, fail=True)

    with working(billing, box, handle):
        eventually(lambda: is_empty(billing, box))
    assert billing.show_mailbox(box).dead == 1


def test_a_stop_lets_running_handlers_finish(billing, box):
    billing.send_batch(box, ["running", "waiting"])
    started, go_on = threading.Event(), threading.Event()
    with working(billing, box, lambda m: started.set() or go_on.wait(PATIENCE)) as stop:
        assert started.wait(PATIENCE)
        stop.set()
        time.sleep(1)
        go_on.set()
    assert [(m.message.text(), m.state, m.attempts) for m in billing.peek(box)] == [("waiting", "ready", 0)]


def test_giving_up_after_the_grace_period_is_no_failure(billing, box):
    billing.send(box, b"")
    started = threading.Event()

    def handle(m):
        started.set()
        eventually(lambda: m.cancelled)
        raise ValueError

    with working(billing, box, handle, grace=0.1):
        assert started.wait(PATIENCE)
    assert [(m.state, m.attempts, m.failures) for m in billing.peek(box)] == [("ready", 1, 0)]


@pytest.mark.parametrize(("kind", "failures"), [(KeyboardInterrupt, 0), (SystemExit, 1)])
def test_a_handler_that_wants_to_exit_ends_the_worker(billing, box, kind, failures):
    billing.send(box, b"")

    def handle(m):
        raise kind

    with pytest.raises(kind):
        billing.work(box, handle)
    assert [(m.attempts, m.failures) for m in billing.peek(box)] == [(1, failures)]


def test_a_worker_ends_if_its_mailbox_is_missing(billing):
    with pytest.raises(sealmq.NotFoundError):
        billing.work("billing.missing", print)


@pytest.mark.filterwarnings("ignore:coroutine")
def test_a_handler_that_does_not_run_acknowledges_nothing(owner, box):
    async def handle_later(m):
        pass

    def handle_lazily(m):
        yield

    owner.send(box, b"")
    for handler in (handle_later, handle_lazily, None):
        with pytest.raises(TypeError):
            owner.work(box, handler)
    assert owner.show_mailbox(box).ready == 1


def test_an_asyncio_worker_refuses_an_event_that_would_block_its_loop(billing_file, box):
    async def main(stop):
        async with sealmq.aio.connect(billing_file) as mq:
            stop.set()
            await mq.work(box, print, stop=stop)

    with pytest.raises(TypeError, match="asyncio.Event"):
        asyncio.run(main(threading.Event()))


def test_a_worker_streams_a_large_body(billing, box):
    billing.ensure_mailbox(box, opens="large")
    billing.send(box, b"x" * 2_000_000)
    bodies = queue.SimpleQueue()

    def handle(m):
        with billing.open_body(m) as body:
            bodies.put(body.read())

    with working(billing, box, handle):
        assert bodies.get(timeout=PATIENCE) == b"x" * 2_000_000


def test_a_worker_outlives_its_child(connect, billing_file, owner, box, programs):
    seen, go_on = queue.SimpleQueue(), threading.Event()

    def handle(m):
        seen.put(m.text())
        go_on.wait(PATIENCE)

    with connect(billing_file, runtime_dir=programs.runtime_dir) as mq, working(mq, box, handle, lease=600):
        owner.send(box, "before")
        assert seen.get(timeout=PATIENCE) == "before"
        kill_sidecar(programs.runtime_dir)
        go_on.set()
        owner.send(box, "after")
        assert seen.get(timeout=PATIENCE) == "after"
        eventually(lambda: is_empty(owner, box))  # The first job was acknowledged, although its stream had ended.
    assert seen.empty()


def test_a_frozen_child_does_not_hold_up_a_stop(connect, billing_file, owner, box, programs, monkeypatch):
    monkeypatch.setattr(sealmq._jobs, "_AFTER_GRACE", 0.2)
    started = threading.Event()
    owner.send(box, b"")
    with connect(billing_file, runtime_dir=programs.runtime_dir, timeout=600) as mq:
        (pid,) = find_sidecars(programs.runtime_dir)
        rescue = threading.Timer(PATIENCE, os.kill, (pid, signal.SIGKILL))
        rescue.start()
        with pytest.raises(sealmq.UnavailableError), working(mq, box, lambda m: started.set(), grace=0):
            assert started.wait(PATIENCE)
            freeze(pid)
        assert rescue.is_alive()
        rescue.cancel()
        os.kill(pid, signal.SIGCONT)


def test_a_worker_that_is_already_stopped_takes_nothing(owner, box, monkeypatch):
    monkeypatch.setattr(sealmq._worker, "_POLL_SECONDS", 1)
    stop = threading.Event()
    stop.set()
    owner.send(box, b"")
    owner.work(box, print, stop=stop)
    assert owner.show_mailbox(box).ready == 1


def test_closing_the_client_stops_its_workers(connect, billing_file, owner, box):
    started = threading.Event()
    with connect(billing_file) as mq, working(mq, box, lambda m: started.set() or time.sleep(0.3)):
        owner.send(box, b"")
        assert started.wait(PATIENCE)
        mq.close()
        assert is_empty(owner, box)
        with pytest.raises(sealmq.SealMQError, match="closed"):
            mq.send(box, b"")


def test_cancelling_an_asyncio_worker_stops_it_gracefully(billing_file, owner, box):
    async def main():
        started = asyncio.Event()

        async def handle(m):
            started.set()
            await asyncio.sleep(0.3)

        async with sealmq.aio.connect(billing_file) as mq:
            await mq.send(box, b"")
            worker = asyncio.ensure_future(mq.work(box, handle))
            await started.wait()
            worker.cancel()
            with pytest.raises(asyncio.CancelledError):
                await worker

    asyncio.run(main())
    assert is_empty(owner, box)


@pytest.mark.parametrize(("sent", "passed_on"), [(TRACEPARENT, TRACEPARENT), ("ü", None)])
def test_a_handler_passes_the_trace_on(owner, box, sent, passed_on):
    second = owner.ensure_mailbox(box + ".second").name
    owner.send(box, b"", headers={"traceparent": sent})
    with working(owner, box, lambda m: owner.send(second, b"")):
        (m,) = owner.receive(second, wait=PATIENCE)
    assert m.headers.get("traceparent") == passed_on


def test_spans(billing_file, box):
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    trace.set_tracer_provider(provider)

    async def main():
        stop = asyncio.Event()

        async def handle(m):
            stop.set()
            raise ValueError("secret")

        async with sealmq.aio.connect(billing_file, tracing=True) as mq:
            await mq.send(box, b"")
            await mq.work(box, handle, stop=stop)

    asyncio.run(main())
    send, process = spans.get_finished_spans()[:2]
    assert (send.name, process.name, process.parent.span_id) == (f"send {box}", f"process {box}", send.context.span_id)
    assert process.attributes["error.type"] == "failed"
    assert "secret" not in process.to_json()


def test_results_after_the_time_limit(billing, box, caplog):
    billing.ensure_mailbox(box, failures=1)
    billing.send_batch(box, ["late", "fails", "later", "never"])
    errors = {"fails": ValueError("gave up"), "later": sealmq.NotNow(3600), "never": sealmq.NeverAgain("invalid")}

    def handle(m):
        eventually(lambda: m.cancelled)
        if m.text() in errors:
            raise errors[m.text()]

    async def handle_async(m):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)
        handle(m)

    def list_states():
        return [(m.message.text(), m.state) for m in billing.peek(box, states=["leased", "ready", "delayed", "dead"])]

    options = {"time_limit": 0.5, "grace": 60, "concurrency": 4, "own_process": False}
    with working(billing, box, either(billing, handle, handle_async), **options):
        eventually(lambda: list_states() == [("fails", "dead"), ("later", "delayed"), ("never", "dead")])
    failed, final = (m.last_error for m in billing.dead_letters(box))
    assert failed.endswith("time limit of 500ms: ValueError: gave up") and final == "invalid"
    assert sum(record.exc_info is not None for record in caplog.records) == 2


def either(mq, blocking, asynchronous):
    """Return the handler that suits a client."""
    return asynchronous if isinstance(mq, Blocking) else blocking


def ignoring_cancellation(mq, started, go_on):
    async def handle_async(m):
        started.set()
        while not go_on.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.02)

    return either(mq, lambda m: started.set() or go_on.wait(), handle_async)


def test_a_handler_that_ignores_its_time_limit_ends_the_worker(billing, box, caplog):
    billing.ensure_mailbox(box, failures=1)
    billing.send(box, b"")
    go_on = threading.Event()
    handle = ignoring_cancellation(billing, threading.Event(), go_on)
    with pytest.raises(sealmq.SealMQError) as caught:
        billing.work(box, handle, time_limit=0.5, grace=0, own_process=False)
    go_on.set()
    assert (caught.value.code, caught.value.retryable) == ("timeout", False)
    assert [r.levelname for r in caplog.records if r.name == "sealmq"] == ["ERROR"]  # It has not connected again.
    assert ["500ms" in m.last_error for m in billing.dead_letters(box)] == [True]


def test_the_time_limit_outlasts_the_sidecar(connect, billing_file, box, monkeypatch):
    monkeypatch.setattr(sealmq._jobs, "_AFTER_GRACE", 0.5)
    started, go_on = threading.Event(), threading.Event()
    with tempfile.TemporaryDirectory(dir="/tmp") as run, connect(billing_file, runtime_dir=run) as mq:
        mq.send(box, b"")
        handle = ignoring_cancellation(mq, started, go_on)
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(mq.work, box, handle, time_limit=2, grace=0, lease=3600, own_process=False)
            try:
                assert started.wait(PATIENCE)
                kill_sidecar(run)
                assert running.exception(PATIENCE).code == "timeout"
            finally:
                go_on.set()
                mq.close()


@pytest.mark.parametrize(
    ("limit", "kind"), [(-1, sealmq.InvalidRequestError), (float("nan"), sealmq.InvalidRequestError), ("x", TypeError)]
)
def test_a_wrong_time_limit_is_refused(billing, box, limit, kind):
    with pytest.raises(kind, match="time_limit"):
        billing.work(box, print, time_limit=limit)
    with pytest.raises(TypeError, match="time_limit"):
        billing.receive(box, time_limit=1)
