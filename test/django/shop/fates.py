"""The tasks of test_records.py and test_recovery.py."""

import os
import time

from django.db import connection
from django.dispatch import receiver
from django.tasks import TaskContext, TaskResult, signals, task
from sealmq.django.tasks import once

from shop.models import Invoice, Note


@task
def echo(value: object) -> object:
    return value


@task
def return_object() -> object:
    Note.objects.create(text="returned")
    return object()


@task
def fail_while_broken(text: str) -> None:
    if os.path.exists("broken"):
        try:
            {}[text]
        except KeyError as error:
            raise ValueError(text) from error
    Note.objects.create(text="mended")


@task
@once
def bill(order_id: int) -> int:
    Invoice.objects.create(order_id=order_id)
    return order_id


@task(takes_context=True)
def wait_for_file(context: TaskContext) -> None:
    Note.objects.create(text=f"attempt {context.attempt}")
    while os.path.exists("hold"):
        time.sleep(0.05)


@task(takes_context=True)
def note_queue(context: TaskContext) -> None:
    Note.objects.create(text=context.task_result.task.queue_name)


@task
def kill_worker() -> None:
    os._exit(1)


@receiver(signals.task_started)
def report_transaction(task_result: TaskResult, **_: object) -> None:
    if task_result.task.name == "bill" and connection.in_atomic_block:
        Note.objects.create(text="the signal is inside the transaction")
