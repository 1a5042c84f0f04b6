"""A worker for the mailbox that its argument names. The test observes and holds it, as worker_test.go describes."""

import json
import logging
import os
import sys
import time
from collections.abc import Callable
from functools import partial

import sealmq
from psycopg_pool import ConnectionPool

from handlers import bill_order, price_order


def report(*words: str) -> None:
    """Write a line with one call, so that the lines of several threads do not mix."""
    os.write(sys.stdout.fileno(), f"{' '.join(words)}\n".encode())


def hold_if_asked(moment: str, order_id: str) -> None:
    try:
        os.rename(f"hold-{moment}", "held")
    except FileNotFoundError:
        return
    report("held", order_id)
    while os.path.exists("held"):
        time.sleep(0.05)


def observe_handler(handle: Callable[[sealmq.Message], None], message: sealmq.Message) -> None:
    order_id = json.loads(message.body)["id"]
    hold_if_asked("before", order_id)
    try:
        handle(message)
    except Exception as error:
        report("failed", order_id, error.code if isinstance(error, sealmq.SealMQError) else "other")
        raise
    report("handled", order_id)
    hold_if_asked("after", order_id)


def main(mailbox: str) -> None:
    logging.basicConfig()
    with sealmq.connect() as mq:
        handle: Callable[[sealmq.Message], None]
        if mailbox == "pricing.orders":
            handle = partial(observe_handler, partial(price_order, mq))
        elif mailbox == "billing.addresses":
            from customers import open_sessions, record_address  # The other workers start faster without SQLAlchemy.

            handle = partial(record_address, open_sessions())
        else:
            # PgBouncer may lose prepared statements. The calls must begin their own transactions in autocommit mode.
            settings = {"prepare_threshold": None, "autocommit": True}
            pool: ConnectionPool = ConnectionPool(os.environ["DATABASE_URL"], kwargs=settings, min_size=3, open=True)
            handle = partial(observe_handler, partial(bill_order, pool))
        limit, grace = float(os.environ["LIMIT_SECONDS"]), float(os.environ["GRACE_SECONDS"])
        mq.work(mailbox, handle, concurrency=3, time_limit=limit, grace=grace)


main(sys.argv[1])
