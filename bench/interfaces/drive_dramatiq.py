"""Drives Dramatiq, with its default middleware and one worker process."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from driver import QUEUE, Arrivals, Order, run_order, serve, time_sends

# An idle worker looks for messages and for its stop at least this often. The default of a second would slow each round.
WORKER_TIMEOUT_MS = 100


class Actor:
    arrivals: Arrivals

    def __init__(self) -> None:
        self.broker = RedisBroker(url=os.environ["BENCH_REDIS"])
        self.actor = dramatiq.actor(self.handle, broker=self.broker, queue_name=QUEUE)
        self.broker.emit_after("process_boot")

    def handle(self, body: str) -> None:
        self.arrivals.note(body)

    def send(self, body: str) -> None:
        self.actor.send(body)

    def fill(self, order: Order) -> None:
        time_sends(replace(order, senders=16), self.send)

    @contextmanager
    def working(self, arrivals: Arrivals) -> Iterator[None]:
        self.arrivals = arrivals
        middleware = list(self.broker.middleware)
        worker = dramatiq.Worker(self.broker, worker_threads=arrivals.order.handlers, worker_timeout=WORKER_TIMEOUT_MS)
        worker.start()
        try:
            yield
        finally:
            worker.stop()
            self.broker.middleware[:] = middleware  # A worker leaves its own behind, which would slow the next round.

    def purge(self) -> int:
        held: int = self.broker.client.hlen(f"dramatiq:{QUEUE}.msgs")
        self.broker.flush(QUEUE)
        return held


serve(f"Dramatiq {dramatiq.__version__}", partial(run_order, Actor()))
