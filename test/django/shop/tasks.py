"""The tasks of test_tasks.py."""

import os
import socket
import sys
import time

import sealmq
from django.db import connection, transaction
from django.dispatch import receiver
from django.tasks import TaskContext, TaskResult, signals, task
from django.utils import translation
from sealmq.django.tasks import once

from shop.models import Note


@task
def note(text: str) -> object:
    Note.objects.create(text=text)
    return object()  # No result is stored, so it need not be JSON.


@task
async def note_async(text: str) -> None:
    await Note.objects.acreate(text=text)
    await note.aenqueue(f"after {text}")


@task(takes_context=True)
def stumble(context: TaskContext) -> None:
    Note.objects.create(text=f"attempt {context.attempt} {connection.in_atomic_block} {context.task_result.id}")
    if context.attempt == 1:
        raise ValueError("the first attempt fails")
    if context.attempt == 2:
        raise sealmq.NotNow(0.1)


@task
def switch_language() -> None:
    Note.objects.create(text=f"language {translation.get_language()}")
    translation.activate("de")


@task
def lose_connection() -> None:
    Note.objects.create(text="lost")
    with socket.socket(fileno=os.dup(connection.connection.fileno())) as own:
        own.shutdown(socket.SHUT_RDWR)


@task
def misbehave(how: str) -> None:
    if how == "exit":
        sys.exit(0)
    elif how == "atomic":
        transaction.atomic().__enter__()
    elif how == "begin":
        connection.cursor().execute("BEGIN")
    else:
        transaction.set_autocommit(False)
    Note.objects.create(text=how)
    if how == "committed":
        transaction.commit()


@task
@once
def misbehave_once(how: str) -> None:
    misbehave.call(how)


def beget(name: str) -> None:
    """Enqueue a child, and then wait for as long as a file exists."""
    note.enqueue(f"child of {name}")
    Note.objects.create(text=name)
    print(f"begun {name}")
    while os.path.exists("hold"):
        time.sleep(0.05)


@task
def beget_plainly(name: str) -> None:
    beget(name)


@task
@once
def beget_once(name: str) -> None:
    beget(name)


@receiver([signals.task_enqueued, signals.task_started, signals.task_finished])
def report_signal(task_result: TaskResult, **_: object) -> None:
    if task_result.task.name == "stumble":
        print(task_result.status, *(error.exception_class_path for error in task_result.errors))
        if task_result.is_finished:
            raise RuntimeError("a receiver fails")
