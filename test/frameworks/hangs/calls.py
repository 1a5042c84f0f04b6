"""The ways in which a Python job calls the partner. The test puts one of them into a guide's handler."""

import asyncio
import os
import re
import socket
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from multiprocessing import get_context

from sealmq import Contents

WORKER = os.getpid()
threads = ThreadPoolExecutor(8)
processes = ProcessPoolExecutor(8, get_context("fork"))


@contextmanager
def calling(job: str) -> Iterator[bool]:
    """Keep a call open during the block, which learns whether the partner's answer is one that makes it hang."""
    with socket.create_connection(("127.0.0.1", int(os.environ["PARTNER"]))) as call:
        call.sendall(f"{WORKER} {job}\n".encode())
        yield call.recv(100) == b"hang\n"
        call.sendall(b"done\n")


def call_partner(job: str) -> None:
    with calling(job):
        pass


def call_in_socket(message: Contents) -> None:
    call_partner(message.headers["job"])


def call_in_thread_pool(message: Contents) -> None:
    threads.submit(call_in_socket, message).result()


def call_in_process_pool(message: Contents) -> None:
    processes.submit(call_partner, message.headers["job"]).result()


def call_in_regex(message: Contents) -> None:
    with calling(message.headers["job"]) as hangs:
        if hangs:
            os.nice(19)  # The other cases need the processor.
            re.fullmatch("(a+)+", "a" * 100 + "b")


async def call_in_to_thread(message: Contents) -> None:
    await asyncio.to_thread(call_in_socket, message)


async def call_in_sqlalchemy(message: Contents) -> None:
    from sqlalchemy import text

    from app import Session

    with ExitStack() as stack:
        hangs = await call_from_loop(stack, message)
        async with Session() as session:
            await session.execute(text("SELECT pg_sleep(:seconds)"), {"seconds": 600 if hangs else 0})


async def call_in_async_django(message: Contents) -> None:
    """Django runs the queries of all tasks in one thread, so the other jobs wait behind the one that hangs."""
    from asgiref.sync import sync_to_async
    from django.db import connection

    def query(call: ExitStack, seconds: int) -> None:
        with call.pop_all(), connection.cursor() as cursor:
            cursor.execute("SELECT pg_sleep(%s)", [seconds])

    with ExitStack() as stack:
        hangs = await call_from_loop(stack, message)
        await sync_to_async(query)(stack, 600 if hangs else 0)


async def call_from_loop(stack: ExitStack, message: Contents) -> bool:
    return await asyncio.wrap_future(threads.submit(stack.enter_context, calling(message.headers["job"])))
