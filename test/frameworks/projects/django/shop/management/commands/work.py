"""The command that the guide of 0.6.0 printed. Projects have copied it, so it must keep working unchanged."""

from contextlib import contextmanager

import sealmq
from django.core.management.base import BaseCommand
from django.db import close_old_connections, connection, transaction

from shop.models import Invoice


@transaction.atomic
def bill(message):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO sealmq.inbox (key) VALUES (%s) ON CONFLICT DO NOTHING", [message.inbox_key])
        if cursor.rowcount:
            Invoice.objects.create(order_id=message.json()["order"])


@contextmanager
def refresh_connections(message):
    close_old_connections()
    try:
        yield
    finally:
        close_old_connections()


class Command(BaseCommand):
    def handle(self, *args, **options):
        with sealmq.connect() as mq:
            mq.work("shop.orders", bill, concurrency=8, time_limit=60, around=refresh_connections)
