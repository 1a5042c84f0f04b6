"""Passes messages between both clients. It runs where pip has installed nothing but the package."""

import asyncio
import threading
from importlib.util import find_spec

import sealmq
import sealmq.aio
from sealmq.testing import Cluster

HAS_TRACING = find_spec("opentelemetry") is not None


async def ask(credentials):
    async with sealmq.aio.connect(credentials, tracing=HAS_TRACING) as shop:
        await shop.ensure_mailbox("shop.replies")
        return await shop.request("prices", "tea", reply_to="shop.replies", timeout=120)


with Cluster() as cluster:
    prices = cluster.connect("prices", owns=["prices"], sends=["shop.replies"], tracing=HAS_TRACING)
    prices.ensure_mailbox("prices")
    worker = threading.Thread(target=prices.work, args=("prices", lambda asked: asked.reply(f"{asked.text()} costs 3")))
    worker.start()
    reply = asyncio.run(ask(cluster.add_service("shop", owns=["shop.replies"], sends=["prices"])))
    print(f"{reply.sender}: {reply.text()}")
worker.join()
