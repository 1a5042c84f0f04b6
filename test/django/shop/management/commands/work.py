"""A worker like the one that the guide of 0.6.0 printed, and one with asyncio."""

import asyncio
from argparse import ArgumentParser

import sealmq.aio
from django.core.management.base import BaseCommand

from shop.counters import count


async def work() -> None:
    async with sealmq.aio.connect() as mq:
        await mq.work("shop.counts", lambda message: asyncio.to_thread(count, message), concurrency=8)


class Command(BaseCommand):
    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--asyncio", action="store_true")

    def handle(self, *args: object, **options: object) -> None:
        if options["asyncio"]:
            return asyncio.run(work())
        with sealmq.connect() as mq:
            mq.work("shop.counts", count, concurrency=8, time_limit=60)
