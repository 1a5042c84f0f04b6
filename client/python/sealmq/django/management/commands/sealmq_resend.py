"""The command that sends the unfinished tasks again."""

from __future__ import annotations

import time
from collections import Counter
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import Error, connections

from sealmq.django._address import name_command
from sealmq.django._outbox_commands import run_outbox_command
from sealmq.django._records import resend_task
from sealmq.django._relay import FORMER_CREDENTIALS_HINT
from sealmq.django._settings import map_queues, read_settings
from sealmq.django._sql import explain_failure, run_sql

_EXIT_UNFINISHED = 9
_RELAY_SECONDS = 30
"""A relay that has just started may have to wait for the lease of a dead one."""

_LIST_UNFINISHED = """SELECT replace(id::text, '-', ''), path FROM sealmq_task
WHERE state IN ('ready', 'running', 'lost') AND mailbox = ANY (%(mailboxes)s::text[]) ORDER BY enqueued_at"""

# Such rows are held if somebody has repeated all kept rows for another cluster.
_DROP_FINISHED = """SELECT count({schema}.outbox_drop_task(id)) FROM sealmq_task
WHERE state IN ('successful', 'cancelled') AND mailbox = ANY (%(mailboxes)s::text[])
    AND {schema}.outbox_find_task(id) = 'infinity'"""

_CAUSE_BY_OUTCOME = {
    None: "the outbox has no row of it",
    "unreadable": "its row is encrypted to other credentials",
}


class Command(BaseCommand):
    help = (
        "Sends the unfinished tasks again, after a restore of the database or a move to another cluster or service. "
        "Start the worker first. It exits with 9 if it cannot send a task."
    )

    def handle(self, *args: Any, **options: Any) -> None:
        mailboxes = [mailbox for mailbox, queues in map_queues().items() if queues.has_records]
        if not mailboxes:
            raise CommandError("TASKS names no backend of SealMQ that keeps records")
        status = _await_relay()
        if _is_moved(status):
            self._accept_move()
            status = _await_relay()  # Only a relay that has begun tells which rows it can decrypt.
        try:
            outcomes = self._resend_tasks(mailboxes, has_held_rows=bool(status["held"]))
        except Error as error:
            raise CommandError(f"the database cannot be used: {explain_failure(error)}") from error
        self.stdout.write(f"tasks to send again: {outcomes['waiting']}")
        hints = self._list_hints(outcomes)
        if not status["relay"]:
            hints.append(
                "No relay is running, so the tasks wait. Start the worker, and if its cluster or its service is new, "
                "run this command again."
            )
        if hints:
            raise CommandError("\n".join(hints), returncode=_EXIT_UNFINISHED)

    def _accept_move(self) -> None:
        """Let the relay go on without repeating any kept row, since most of them are finished tasks."""
        run_outbox_command("accept", "--cluster", "--since=1ms")
        self.stdout.write(
            "The relay goes on with the new cluster or service. Rows that are not tasks with a record are not "
            f"repeated. For those, see: {name_command('sealmq_outbox')} resend --help"
        )

    def _resend_tasks(self, mailboxes: list[str], has_held_rows: bool) -> Counter[str | None]:
        db, outcomes = connections[read_settings().database], Counter[str | None]()
        if has_held_rows:
            run_sql(db, _DROP_FINISHED, mailboxes=mailboxes)
        for record_id, path in run_sql(db, _LIST_UNFINISHED, mailboxes=mailboxes):
            outcome = resend_task(db, record_id)
            outcomes[outcome] += 1
            if outcome in _CAUSE_BY_OUTCOME:
                self.stdout.write(f"cannot send {record_id} ({path}): {_CAUSE_BY_OUTCOME[outcome]}")
        return outcomes

    def _list_hints(self, outcomes: Counter[str | None]) -> list[str]:
        hints = []
        if outcomes[None]:
            hints.append(
                f"Tasks without a row: {outcomes[None]}. They are older than the relay's --keep, or from 0.7.0 or "
                "another database. Each runs if its mailbox still has it. Otherwise cancel it, and enqueue it anew."
            )
        if outcomes["unreadable"]:
            hints.append(
                f"Tasks that wait for the former service's key: {outcomes['unreadable']}. Until they are sent, run "
                "the workers as follows. If you have a separate relay, add the flag to that instead:\n  "
                f"{name_command('sealmq_worker')} --former-credentials FILE\n{FORMER_CREDENTIALS_HINT}."
            )
        return hints


def _await_relay() -> dict[str, Any]:
    """Return the outbox's status once a relay works or has refused its cluster, or when the time is up."""
    deadline = time.monotonic() + _RELAY_SECONDS
    while True:
        status = run_outbox_command("status")
        if status["relay"] or _is_moved(status) or time.monotonic() > deadline:
            return status
        time.sleep(0.5)


def _is_moved(status: dict[str, Any]) -> bool:
    return any(finding["code"] == "other_cluster" for finding in status["findings"])
