"""What the Python drivers of make bench-interfaces share. bench/peers/interfaces_load.go defines their JSON."""

import base64
import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import asdict, dataclass, field
from functools import cached_property
from typing import Protocol

QUEUE = os.environ["BENCH_QUEUE"]
NUMBER_BYTES = 8
# The seconds after which the messages that have not arrived count as lost.
PATIENCE = 60
# The threads last, so that their connections do.
SENDERS = ThreadPoolExecutor(16)


@dataclass
class Order:
    workload: str
    count: int
    size: int
    senders: int
    handlers: int
    pause: float

    @cached_property
    def letters(self) -> str:
        return base64.b64encode(os.urandom(self.size)).decode()[: self.size - NUMBER_BYTES]

    def make_body(self, number: int) -> str:
        return f"{number:0{NUMBER_BYTES}}{self.letters}"


@dataclass
class Outcome:
    seconds: float
    arrived: int
    left: int = 0
    latencies: list[float] = field(default_factory=list)


class Arrivals:
    """The time at which each message first reached a handler whole."""

    def __init__(self, order: Order) -> None:
        self.order = order
        self.times: dict[int, float] = {}
        self.complete = threading.Event()

    def note(self, body: str | bytes) -> None:
        if len(body) == self.order.size:
            self.times.setdefault(int(body[:NUMBER_BYTES]), time.time())
        if len(self.times) == self.order.count:
            self.complete.set()

    def report_jobs(self, left: int) -> Outcome:
        return Outcome(max(self.times.values()) - min(self.times.values()), len(self.times), left)

    def report_latencies(self, sent: list[float], left: int) -> Outcome:
        latencies = [at - sent[number] for number, at in self.times.items()]
        return Outcome(max(self.times.values()) - sent[0] + self.order.pause, len(self.times), left, latencies)


def time_sends(order: Order, send: Callable[[str], object]) -> float:
    """Return the seconds in which the order's senders send its messages."""
    numbers = itertools.count()

    def send_share() -> None:
        while (number := next(numbers)) < order.count:
            send(order.make_body(number))

    began = time.perf_counter()
    for sender in [SENDERS.submit(send_share) for _ in range(order.senders)]:
        sender.result()
    return time.perf_counter() - began


def send_slowly(order: Order, send: Callable[[str], object]) -> list[float]:
    """Send each message after a pause, and return the times at which the sends began."""
    sent = []
    for number in range(order.count):
        time.sleep(order.pause)
        body = order.make_body(number)
        sent.append(time.time())
        send(body)
    return sent


class Queue(Protocol):
    """A queue whose calls block."""

    def send(self, body: str) -> None: ...

    def fill(self, order: Order) -> None:
        """Store the order's messages in the fastest way."""

    def working(self, arrivals: Arrivals) -> AbstractContextManager[None]:
        """Run a worker in the background."""

    def purge(self) -> int:
        """Empty the queue, and return how many messages it held."""


def run_order(queue: Queue, order: Order) -> Outcome:
    arrivals = Arrivals(order)
    if order.workload == "jobs":
        queue.fill(order)
        with queue.working(arrivals):
            arrivals.complete.wait(PATIENCE)
        return arrivals.report_jobs(queue.purge())
    if order.workload == "latency":
        with queue.working(arrivals):
            sent = send_slowly(order, queue.send)
            arrivals.complete.wait(PATIENCE)
        return arrivals.report_latencies(sent, queue.purge())
    return Outcome(time_sends(order, queue.send), queue.purge())


def serve(description: str, run: Callable[[Order], Outcome]) -> None:
    print(json.dumps(description), flush=True)
    for line in sys.stdin:
        print(json.dumps(asdict(run(Order(**json.loads(line))))), flush=True)
