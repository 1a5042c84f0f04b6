"""The command that says whether tasks are being done."""

from __future__ import annotations

import json
from argparse import ArgumentParser
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import Error, connections

from sealmq.django._address import name_command
from sealmq.django._frames import make_printable, name_last_error
from sealmq.django._outbox_commands import run_outbox_command
from sealmq.django._records import IS_WORKER_ALIVE, IS_WORKER_HEARD
from sealmq.django._settings import choose_mailboxes, map_queues, read_settings
from sealmq.django._sql import explain_failure, run_sql

_EXIT_FINDINGS = 11
_MAX_AGE_LIMIT = 10**9
_MAX_NAMED = 10

_COUNT_WORKERS = f"""SELECT count(*) FROM sealmq_worker AS listed
WHERE mailboxes @> to_jsonb(%(mailbox)s::text) AND {IS_WORKER_ALIVE.format(worker="listed.id")}"""

_READ_VISIT = """SELECT visited_at > now() - interval '1 minute', dead_letters FROM sealmq_queue
WHERE mailbox = %(mailbox)s"""

# A task whose worker has died or is frozen waits too.
_COUNT_TASKS = f"""SELECT state, count(*), count(*) FILTER (WHERE CASE state
    WHEN 'ready' THEN due_at < now() - %(max_age)s
    WHEN 'running' THEN last_attempted_at < now() - %(max_age)s
        AND NOT {IS_WORKER_HEARD.format(worker="(sealmq_task.worker_ids ->> -1)")} END)
FROM sealmq_task WHERE mailbox = %(mailbox)s AND state IN ('ready', 'running', 'dead', 'lost', 'undone')
GROUP BY state"""

_LIST_TASKS = f"""SELECT replace(id::text, '-', ''), path, errors::text FROM sealmq_task
WHERE mailbox = %(mailbox)s AND state = %(state)s ORDER BY changed_at DESC LIMIT {_MAX_NAMED}"""

_COUNT_STRANDED = """SELECT mailbox, count(*) FROM sealmq_task
WHERE state = 'ready' AND due_at < now() - %(max_age)s AND mailbox <> ALL (%(known)s::text[]) GROUP BY 1 ORDER BY 1"""

_CANCEL_HINT = "in the admin, or with sealmq.django.tasks.cancel(ID)"


class Command(BaseCommand):
    help = (
        "Exits with 11 if a queue has no worker, a due task waits for too long, a task is dead or lost, "
        "or the outbox is stuck. It needs no credentials."
    )

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("names", nargs="*", metavar="QUEUE", help="a queue or a mailbox; the default is all")
        parser.add_argument("--max-age", type=int, default=300, help="seconds that a due task may wait (default 300)")

    def handle(self, *args: Any, **options: Any) -> None:
        if not 1 <= options["max_age"] <= _MAX_AGE_LIMIT:
            raise CommandError(f"--max-age must be 1 to {_MAX_AGE_LIMIT} seconds")
        db, findings = connections[read_settings().database], list[str]()
        max_age = timedelta(seconds=options["max_age"])
        try:
            for mailbox in _choose_mailboxes(options["names"]):
                findings += self._check_mailbox(db, mailbox, max_age)
            if not options["names"]:
                findings += _check_former_queues(db, max_age)
        except Error as error:
            raise CommandError(f"the database cannot be used: {explain_failure(error)}") from error
        findings += self._check_outbox(options["max_age"])
        for finding in findings:
            self.stdout.write("\n" + "\n".join(map(make_printable, finding.split("\n"))))
        if findings:
            raise CommandError("tasks are not being done", returncode=_EXIT_FINDINGS)

    def _check_mailbox(self, db: Any, mailbox: str, max_age: timedelta) -> Iterator[str]:
        workers = run_sql(db, _COUNT_WORKERS, mailbox=mailbox)[0][0]
        is_visited, dead_letters = next(iter(run_sql(db, _READ_VISIT, mailbox=mailbox)), (False, 0))
        rows = run_sql(db, _COUNT_TASKS, mailbox=mailbox, max_age=max_age)
        counts = {state: count for state, count, _ in rows}
        parts = "".join(f", {state} {count}" for state, count in counts.items())
        self.stdout.write(f"{mailbox}: workers {workers}{parts}")
        if not workers:
            yield f"{mailbox} has no worker. Run: {name_command('sealmq_worker')}"
        elif not is_visited:
            yield f"No worker of {mailbox} has reached its mailbox for a minute. A worker's log says why."
        if late := sum(late for _, _, late in rows):
            yield (
                f"Due tasks of {mailbox} have waited for more than {max_age.total_seconds():.0f} seconds: {late}. "
                f"Add workers, or if the database was restored, run: {name_command('sealmq_resend')}"
            )
        hint_by_state = {
            "dead": f"Retry them in the admin, or with sealmq dead requeue. Or cancel them {_CANCEL_HINT}.",
            "undone": f"The database was restored to a time before their enqueue. Cancel them {_CANCEL_HINT}.",
            "lost": f"Cancel them {_CANCEL_HINT}, or run: {name_command('sealmq_resend')}",
        }
        for state in (state for state in hint_by_state if state in counts):
            named = run_sql(db, _LIST_TASKS, mailbox=mailbox, state=state)
            lines = "".join(f"\n  {key} {path}: {name_last_error(json.loads(errors))}" for key, path, errors in named)
            yield f"Tasks of {mailbox} are {state}: {counts[state]}. {hint_by_state[state]}{lines}"
        if dead_letters > counts.get("dead", 0) + counts.get("undone", 0):
            yield f"{mailbox} had dead letters at a worker's last visit: {dead_letters}. Run: sealmq dead ls {mailbox}"

    def _check_outbox(self, max_age: int) -> Iterator[str]:
        try:
            status = run_outbox_command("status", f"--max-age={max_age}s")
        except CommandError as error:
            yield f"The outbox cannot be read: {error}"
            return
        self.stdout.write(f"outbox: relay {'yes' if status['relay'] else 'no'}, waiting {status['waiting']}")
        for warning in status["warnings"]:
            self.stdout.write(f"warning: {make_printable(warning['text'])}")
        for finding in status["findings"]:
            yield f"The outbox: {finding['text']}"
        if status["findings"] and status["destinations"]:
            yield f"For the outbox's destinations, run: {name_command('sealmq_outbox')} status"


def _choose_mailboxes(names: list[str]) -> list[str]:
    """Without names, leave out the queues whose workers have another database."""
    elsewhere = {mailbox for mailbox, queues in map_queues().items() if not queues.has_records}
    return [mailbox for mailbox in choose_mailboxes(names) if names or mailbox not in elsewhere]


def _check_former_queues(db: Any, max_age: timedelta) -> Iterator[str]:
    """Find the tasks that a change of QUEUES or PREFIX has left behind."""
    for mailbox, count in run_sql(db, _COUNT_STRANDED, known=list(map_queues()), max_age=max_age):
        yield (
            f"Due tasks wait in {mailbox}, which is no queue of the settings: {count}. "
            f"Run a worker with the former QUEUES and PREFIX, or cancel them {_CANCEL_HINT}."
        )
