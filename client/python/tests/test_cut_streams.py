"""A stream that is cut off never becomes a message."""

import asyncio
import io

import pytest
from helpers import PATIENCE

import sealmq
import sealmq.aio

SENDS = 20
HALF = b"the first half"
WHOLE = b"a whole body"


def collect_bodies(owner, box):
    return {stored.message.body for stored in owner.peek(box)}


async def start_stalled_sends(mq, box):
    """Return the tasks of sends whose first half is written, and whose second half never comes."""
    stalled = asyncio.Semaphore(0)

    async def stall():
        yield HALF
        stalled.release()
        await asyncio.Event().wait()

    await mq.send(box, WHOLE)  # A child that still has to fetch the keys would notice the closed connection first.
    tasks = [asyncio.create_task(mq.send(box, stall())) for _ in range(SENDS)]
    for _ in tasks:
        await asyncio.wait_for(stalled.acquire(), PATIENCE)
    return tasks


async def send_whole_and_close(mq, box):
    """Give the child the time to store what it has wrongly taken for complete."""

    async def read():
        yield b"a whole "
        yield b"body"

    async with mq:
        await mq.send(box, read())


def test_the_end_of_asyncio_run_stores_no_half(shop_file, owner, box):
    mq = sealmq.aio.connect(shop_file)
    tasks = asyncio.run(start_stalled_sends(mq, box))
    assert all(task.done() for task in tasks)
    asyncio.run(send_whole_and_close(mq, box))
    assert collect_bodies(owner, box) == {WHOLE}


def test_a_cancelled_task_stores_no_half(shop_file, owner, box):
    async def run():
        mq = sealmq.aio.connect(shop_file)
        for task in await start_stalled_sends(mq, box):
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        await send_whole_and_close(mq, box)

    asyncio.run(run())
    assert collect_bodies(owner, box) == {WHOLE}


def test_a_generator_that_awaits_a_cancelled_task_stores_no_half(shop_file, owner, box):
    async def read():
        yield HALF
        source = asyncio.create_task(asyncio.Event().wait())
        source.cancel()
        await source

    async def run():
        mq = sealmq.aio.connect(shop_file)
        with pytest.raises((asyncio.CancelledError, sealmq.SealMQError)):
            await asyncio.wait_for(mq.send(box, read()), PATIENCE)
        await send_whole_and_close(mq, box)

    asyncio.run(run())
    assert collect_bodies(owner, box) == {WHOLE}


def break_iterator(error):
    yield HALF
    raise error


class BrokenFile(io.RawIOBase):
    def __init__(self, error):
        self.parts = break_iterator(error)

    def read(self, size=-1):
        return next(self.parts)


# An error of the source must not pass for one of the connection.
@pytest.mark.parametrize("kind", [ValueError, OSError, ConnectionResetError, BrokenPipeError, TimeoutError])
@pytest.mark.parametrize("make_body", [break_iterator, BrokenFile])
def test_a_source_that_raises_stores_no_half(shop, owner, box, make_body, kind):
    with pytest.raises(kind, match="the source broke"):
        shop.send(box, make_body(kind("the source broke")))
    shop.send(box, iter([b"a whole ", b"body"]))
    assert collect_bodies(owner, box) == {WHOLE}


@pytest.mark.parametrize("make_body", [break_iterator, BrokenFile])
def test_ctrl_c_in_a_blocking_send_stores_no_half(shop_file, owner, box, make_body):
    with sealmq.connect(shop_file) as mq:
        with pytest.raises(KeyboardInterrupt):
            mq.send(box, make_body(KeyboardInterrupt()))
        mq.send(box, iter([b"a whole ", b"body"]))
    assert collect_bodies(owner, box) == {WHOLE}
