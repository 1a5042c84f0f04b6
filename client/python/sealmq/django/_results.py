"""Turns a record into Django's TaskResult."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from django.apps import apps
from django.tasks import TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils.json import normalize_json

from ._settings import Queues
from ._task_lookup import find_task
from ._task_message import check_depth, is_identifier

if TYPE_CHECKING:
    from .models import TaskRecord

_MAX_VALUE_BYTES = 1 << 20

_STATUS_BY_STATE = {
    "ready": TaskResultStatus.READY,
    "running": TaskResultStatus.RUNNING,
    "successful": TaskResultStatus.SUCCESSFUL,
}


@dataclass(frozen=True)
class _AbsentValue:
    cause: str


class Result(TaskResult):
    """A result that tells a return value which was not stored from None."""

    __slots__ = ()

    @property
    def return_value(self) -> Any:
        value = super().return_value
        if isinstance(value, _AbsentValue):
            raise ValueError(value.cause)
        return value


def find_record(queues: Queues, result_id: object) -> TaskRecord:
    model = apps.get_model("sealmq", "TaskRecord")  # A project can define tasks before Django loads the models.
    records = model.objects.filter(mailbox__in=queues.mailbox_by_name.values())
    record: TaskRecord | None = records.filter(id=result_id).first() if is_identifier(result_id) else None
    if record is None:
        raise TaskResultDoesNotExist(result_id)
    return record


def build_result(queues: Queues, record: TaskRecord) -> Result:
    try:
        task = find_task(record.path)
    except (ImportError, LookupError) as error:
        raise TaskResultDoesNotExist(f"{record.id.hex} has a record, but its task is unknown here: {error}") from error
    name = queues.find_name(record.mailbox, record.queue)
    result = Result(
        task=replace(
            task, backend=queues.backend, queue_name=name, priority=record.priority, run_after=record.run_after
        ),
        id=record.id.hex,
        status=_STATUS_BY_STATE.get(record.state, TaskResultStatus.FAILED),
        enqueued_at=record.enqueued_at,
        started_at=record.started_at,
        last_attempted_at=record.last_attempted_at,
        finished_at=record.finished_at,
        args=[],
        kwargs={},
        backend=queues.backend,
        errors=list_errors(record.errors),
        worker_ids=list_workers(record.worker_ids, record.attempts),
    )
    if record.state == "successful":
        set_fields(result, _return_value=_decode_value(queues, record.return_value))
    return result


def list_errors(stored: Sequence[Mapping[str, str]]) -> list[TaskError]:
    return [TaskError(**fields) for fields in stored]


def list_workers(stored: list[str], attempts: int) -> list[str]:
    """Return an id for each attempt, because Django counts them. A record has only the newest."""
    return ([""] * attempts + stored)[len(stored) :]


def set_fields(result: TaskResult, **fields: Any) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)  # Django's own backends change the frozen result so.


def encode_value(value: object) -> str:
    """Raise RecursionError, TypeError or ValueError for a return value that cannot be stored."""
    normal = normalize_json(value)
    check_depth([normal])
    encoded = json.dumps(normal, separators=(",", ":"), ensure_ascii=False).encode(errors="backslashreplace")
    if len(encoded) > _MAX_VALUE_BYTES:
        raise ValueError(f"it has {len(encoded)} bytes, but the limit is {_MAX_VALUE_BYTES}")
    return encoded.decode()


def _decode_value(queues: Queues, text: str | None) -> object:
    if text is not None:
        return json.loads(text)
    option = f"TASKS[{queues.backend!r}]['OPTIONS']['RETURN_VALUES']"
    if queues.has_return_values:
        return _AbsentValue(f"The return value was deleted after seven days, or the task's worker lacked {option}.")
    return _AbsentValue(f"The return value was not stored. To store those of later tasks, set {option} to True.")
