"""Enqueues the tasks of the project shop. Its worker is another process, which runs all the time."""

import os
import time
from collections.abc import Callable
from functools import partial
from importlib.metadata import version

import django
from django.conf import settings
from django.db import connection, transaction
from driver import PATIENCE, QUEUE, Arrivals, Order, Outcome, send_slowly, serve, time_sends

django.setup()

from shop import tasks  # noqa: E402
from shop.models import Effect  # noqa: E402


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not is_done() and time.monotonic() < deadline:
        time.sleep(0.1)


def run_sql(statement: str) -> int:
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return int(cursor.rowcount)


def collect_effects(order: Order) -> tuple[Arrivals, int]:
    """Wait for the tasks' rows and remove them. Return their times, and the number of surplus rows."""
    wait_until(lambda: Effect.objects.count() >= order.count)
    arrivals, effects = Arrivals(order), list(Effect.objects.all())
    arrivals.times = {effect.number: effect.written.timestamp() for effect in effects if effect.size == order.size}
    Effect.objects.all().delete()
    return arrivals, len(effects) - len(arrivals.times)


def time_jobs(order: Order) -> Outcome:
    # All jobs become due with the commit. Celery's are in Redis earlier, so the lock holds its handlers back.
    with transaction.atomic():
        run_sql("LOCK TABLE shop_effect")
        for number in range(order.count):
            tasks.enqueue(body=order.make_body(number))
    began = time.time()
    arrivals, surplus = collect_effects(order)
    return Outcome(max(arrivals.times.values()) - began, len(arrivals.times), surplus)


def run_order(purge: Callable[[], int], order: Order) -> Outcome:
    if order.workload == "jobs":
        return time_jobs(order)
    if order.workload == "latency":
        sent = send_slowly(order, lambda body: tasks.enqueue(body=body))
        arrivals, surplus = collect_effects(order)
        return arrivals.report_latencies(sent, surplus)
    outcome = Outcome(time_sends(order, lambda body: tasks.enqueue_unattended(body=body)), 0)

    def count_arrivals() -> bool:
        outcome.arrived += purge()
        return outcome.arrived >= order.count

    wait_until(count_arrivals)  # SealMQ's relay may still be sending.
    return outcome


def connect_queue() -> Callable[[], int]:
    """Return a function that empties the queue without a worker, and returns how many tasks that held."""
    if settings.SYSTEM == "django":
        import sealmq

        mq = sealmq.connect()
        mq.ensure_mailbox(f"{QUEUE}.unattended")
        return lambda: mq.purge_mailbox(f"{QUEUE}.unattended")
    if settings.SYSTEM == "celery":
        import redis

        server = redis.Redis.from_url(os.environ["BENCH_REDIS"])
        return lambda: server.pipeline().llen("unattended").delete("unattended").execute()[0]
    return lambda: run_sql("DELETE FROM procrastinate_jobs WHERE queue_name = 'unattended'")


package = "sealmq" if settings.SYSTEM == "django" else settings.SYSTEM
serve(f"{package.title()} {version(package)} with Django {django.__version__}", partial(run_order, connect_queue()))
