"""Drives the blocking client."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import sealmq
from driver import QUEUE, Arrivals, Order, run_order, serve


class Mailbox:
    def __init__(self, mq: sealmq.Client) -> None:
        self.mq = mq

    def send(self, body: str) -> None:
        self.mq.send(QUEUE, body)

    def fill(self, order: Order) -> None:
        self.mq.send_batch(QUEUE, [order.make_body(number) for number in range(order.count)])

    @contextmanager
    def working(self, arrivals: Arrivals) -> Iterator[None]:
        def handle(message: sealmq.Message) -> None:
            arrivals.note(message.body)

        stop = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            worker = thread.submit(self.mq.work, QUEUE, handle, concurrency=arrivals.order.handlers, stop=stop)
            try:
                yield
            finally:
                stop.set()
                worker.result()

    def purge(self) -> int:
        return self.mq.purge_mailbox(QUEUE)


with sealmq.connect() as mq:
    mq.ensure_mailbox(QUEUE)
    serve("SealMQ's blocking client", partial(run_order, Mailbox(mq)))
