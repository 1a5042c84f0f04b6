"""Runs one load of compare.py, and prints its result: load.py CLIENT KIND MAILBOX CONCURRENCY COUNT."""

import asyncio
import itertools
import os
import re
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import sealmq
import sealmq.aio

CLIENT, KIND, MAILBOX = sys.argv[1:4]
CONCURRENCY, COUNT = map(int, sys.argv[4:6])
BODY = "x" * 1024
MEBIBYTE = bytes(1 << 20)


def time_threads(run: Callable[[], None]) -> float:
    began = time.perf_counter()
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        for thread in [pool.submit(run) for _ in range(CONCURRENCY)]:
            thread.result()
    return time.perf_counter() - began


def time_sends(send: Callable[[], object]) -> float:
    def send_share() -> None:
        for _ in range(COUNT // CONCURRENCY):
            send()

    send()
    return time_threads(send_share)


def sum_peaks() -> float:
    """Return the peak resident memory of this process and of its child, in MiB."""
    children = " ".join(path.read_text() for path in Path("/proc/self/task").glob("*/children")).split()
    statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in ["self", *children])
    peaks = re.findall(r"VmHWM:\s+(\d+) kB", statuses)
    assert len(peaks) == 2
    return sum(map(int, peaks)) / 1024


def run_blocking() -> float:
    began = time.perf_counter()
    with sealmq.connect() as mq:
        if KIND == "start":
            mq.send(MAILBOX, BODY)
            return time.perf_counter() - began
        if KIND == "send":
            return time_sends(lambda: mq.send(MAILBOX, BODY))
        if KIND == "large":
            mq.ensure_mailbox(MAILBOX, opens="large")
            mq.send(MAILBOX, itertools.repeat(MEBIBYTE, COUNT))
            (message,) = mq.receive(MAILBOX, wait=60)
            with mq.open_body(message) as body:
                assert sum(map(len, iter(lambda: body.read(1 << 20), b""))) == COUNT << 20
            message.ack()
            return sum_peaks()
        handled, stop = itertools.count(1), threading.Event()

        def handle(message: sealmq.Message) -> None:
            assert len(message.body) == len(BODY)
            if next(handled) == COUNT:
                stop.set()

        mq.show_mailbox(MAILBOX)
        began = time.perf_counter()
        mq.work(MAILBOX, handle, concurrency=CONCURRENCY, stop=stop)
        return time.perf_counter() - began


async def run_asyncio() -> float:
    began = time.perf_counter()
    async with sealmq.aio.connect() as mq:
        if KIND == "large":
            await mq.ensure_mailbox(MAILBOX, opens="large")
            await mq.send(MAILBOX, itertools.repeat(MEBIBYTE, COUNT))
            (message,) = await mq.receive(MAILBOX, wait=60)
            assert sum([len(chunk) async for chunk in mq.open_body(message)]) == COUNT << 20
            await message.ack()
            return sum_peaks()
        await (mq.show_mailbox(MAILBOX) if KIND == "work" else mq.send(MAILBOX, BODY))
        if KIND == "start":
            return time.perf_counter() - began
        handled, stop = itertools.count(1), asyncio.Event()

        async def handle(message: sealmq.aio.Message) -> None:
            assert len(message.body) == len(BODY)
            if next(handled) == COUNT:
                stop.set()

        async def send_share() -> None:
            for _ in range(COUNT // CONCURRENCY):
                await mq.send(MAILBOX, BODY)

        began = time.perf_counter()
        if KIND == "send":
            await asyncio.gather(*(send_share() for _ in range(CONCURRENCY)))
        else:
            await mq.work(MAILBOX, handle, concurrency=CONCURRENCY, stop=stop)
        return time.perf_counter() - began


def run_boto3() -> float:
    import boto3  # It would count towards the memory of the other loads.
    from botocore.config import Config

    keys = {"aws_access_key_id": "unused", "aws_secret_access_key": "unused", "region_name": "sealmq"}
    endpoint = os.environ["AWS_ENDPOINT_URL_SQS"]
    sqs = boto3.client("sqs", endpoint_url=endpoint, config=Config(max_pool_connections=CONCURRENCY), **keys)
    url = sqs.get_queue_url(QueueName=MAILBOX)["QueueUrl"]
    if KIND == "send":
        return time_sends(lambda: sqs.send_message(QueueUrl=url, MessageBody=BODY))

    def drain() -> None:
        """This is the fastest way with SQS: ten messages in each receive and each delete."""
        while messages := sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages"):
            entries = [{"Id": str(n), "ReceiptHandle": m["ReceiptHandle"]} for n, m in enumerate(messages)]
            sqs.delete_message_batch(QueueUrl=url, Entries=entries)

    return time_threads(drain)


if __name__ == "__main__":
    print(asyncio.run(run_asyncio()) if CLIENT == "asyncio" else run_boto3() if CLIENT == "boto3" else run_blocking())
