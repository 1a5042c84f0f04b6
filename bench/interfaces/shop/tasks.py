"""The task, and the calls that enqueue it: for the worker, and to a queue that has none."""

import os

from django.conf import settings
from driver import NUMBER_BYTES


def write_row(body: str) -> None:
    from shop.models import Effect  # Celery imports this module before it sets Django up.

    Effect.objects.create(number=int(body[:NUMBER_BYTES]), size=len(body))


if settings.SYSTEM == "django":
    from django.tasks import task

    @task
    def job(body: str) -> None:
        write_row(body)

    enqueue, enqueue_unattended = job.enqueue, job.using(queue_name="unattended").enqueue
elif settings.SYSTEM == "celery":
    from celery import Celery

    app = Celery("shop", broker=os.environ["BENCH_REDIS"])
    enqueue = app.task(write_row, name="job", queue="default").delay
    enqueue_unattended = app.task(write_row, name="unattended", queue="unattended").delay
else:
    from procrastinate.contrib.django import app as queues

    enqueue = queues.task(name="job", queue="default")(write_row).defer
    enqueue_unattended = queues.task(name="unattended", queue="unattended")(write_row).defer
