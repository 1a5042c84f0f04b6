"""A worker like the one that the guide of 0.6.0 printed, and one with asyncio."""

import asyncio
from argparse import ArgumentParser
from functools import partial

import sealmq.aio
from asgiref.sync import sync_to_async
from django.core.management.base import BaseCommand

from shop.counters import count


async def work(way: str) -> None:
    in_thread = {
        "to_thread": partial(asyncio.to_thread, count),
        "asgiref": sync_to_async(count, thread_sensitive=False),
    }
    async with sealmq.aio.connect() as mq:
        await mq.work("shop.counts", in_thread[way], concurrency=8)


class Command(BaseCommand):
    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--asyncio")

    def handle(self, *args: object, **options: object) -> None:
        if options["asyncio"]:
            return asyncio.run(work(str(options["asyncio"])))
        with sealmq.connect() as mq:
            mq.work("shop.counts", count, concurrency=8, time_limit=60)
