"""The asyncio client. It has the methods of `sealmq.Client`.

import sealmq.aio

async with sealmq.aio.connect() as mq:
    await mq.send("billing.orders", b"order 17", idempotency_key="order-17")
    await mq.work("shop.jobs", handle, concurrency=8)
"""

from ._client import Client, connect
from ._message import Message

__all__ = ["Client", "Message", "connect"]
