"""Lets two transactions change each of the customers ann and bob, whose address is "old"."""

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from sealmq import postgres
from sqlalchemy import text
from sqlalchemy.orm import Session

from customers import Customer, move_customer, open_sessions

sessions = open_sessions()


def move_without_lock(session: Session, name: str, address: str) -> None:
    """Only the UPDATE locks the customer, so the order depends on the flush of `send`."""
    customer = session.get_one(Customer, name)
    customer.address = address
    postgres.send(session, "billing.addresses", json.dumps({"name": name, "address": address}), order_key=name)


def is_blocking_another(session: Session) -> bool:
    query = "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
    return bool(session.connection().scalar(text(query)))  # A query of the session itself would flush.


def contest_key(move: Callable[[Session, str, str], None], name: str, first_address: str, second_address: str) -> None:
    """The first transaction sends first. It commits last, unless it holds the second one back."""

    def run_second() -> None:
        with sessions.begin() as session:
            move(session, name, second_address)

    with ThreadPoolExecutor() as threads, sessions.begin() as session:
        move(session, name, first_address)
        second = threads.submit(run_second)
        while not second.done() and not is_blocking_another(session):
            time.sleep(0.02)
    second.result()


contest_key(move_without_lock, "ann", "first", "second")
contest_key(move_customer, "bob", "first", "old")  # Without its lock, the second would see nothing to write.
