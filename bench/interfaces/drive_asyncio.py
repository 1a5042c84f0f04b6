"""Drives the asyncio client."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import sealmq.aio
from driver import PATIENCE, QUEUE, Arrivals, Order, Outcome, serve


async def time_sends(mq: sealmq.aio.Client, order: Order) -> Outcome:
    numbers = iter(range(order.count))

    async def send_share() -> None:
        for number in numbers:
            await mq.send(QUEUE, order.make_body(number))

    began = time.perf_counter()
    await asyncio.gather(*(send_share() for _ in range(order.senders)))
    return Outcome(time.perf_counter() - began, await mq.purge_mailbox(QUEUE))


@asynccontextmanager
async def working(mq: sealmq.aio.Client, arrivals: Arrivals) -> AsyncIterator[None]:
    """Run a worker during the block, and afterwards until all messages have arrived."""

    async def handle(message: sealmq.aio.Message) -> None:
        arrivals.note(message.body)

    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(mq.work(QUEUE, handle, concurrency=arrivals.order.handlers, stop=stop))
        yield
        await asyncio.to_thread(arrivals.complete.wait, PATIENCE)
        stop.set()


async def run_order(mq: sealmq.aio.Client, order: Order) -> Outcome:
    arrivals = Arrivals(order)
    if order.workload == "jobs":
        await mq.send_batch(QUEUE, [order.make_body(number) for number in range(order.count)])
        async with working(mq, arrivals):
            pass
        return arrivals.report_jobs(await mq.purge_mailbox(QUEUE))
    if order.workload == "latency":
        sent = []
        async with working(mq, arrivals):
            for number in range(order.count):
                await asyncio.sleep(order.pause)
                body = order.make_body(number)
                sent.append(time.time())
                await mq.send(QUEUE, body)
        return arrivals.report_latencies(sent, await mq.purge_mailbox(QUEUE))
    return await time_sends(mq, order)


async def main() -> None:
    loop = asyncio.get_running_loop()
    async with sealmq.aio.connect() as mq:

        def run(order: Order) -> Outcome:
            return asyncio.run_coroutine_threadsafe(run_order(mq, order), loop).result()

        await mq.ensure_mailbox(QUEUE)
        await asyncio.to_thread(serve, "SealMQ's asyncio client", run)


asyncio.run(main())
