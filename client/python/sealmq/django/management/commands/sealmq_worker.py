"""The command that runs a worker."""

from __future__ import annotations

from argparse import ArgumentParser
from contextlib import ExitStack, nullcontext
from functools import partial
from threading import Event
from typing import Any

from django.core.management.base import BaseCommand, CommandError

import sealmq
from sealmq.django._chores import running_chores
from sealmq.django._frames import ensure_log_handler
from sealmq.django._job_connections import JobConnections
from sealmq.django._relay import check_former_credentials, running_relay
from sealmq.django._reloader import reloading_on_change
from sealmq.django._settings import choose_mailboxes, read_settings
from sealmq.django._worker import list_sources, prepare_mailbox, surround_job


class Command(BaseCommand):
    help = "Runs tasks and handlers until SIGTERM. A job that reaches its time limit ends the process, so supervise it."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("names", nargs="*", metavar="QUEUE", help="a queue or a mailbox; the default is all")
        parser.add_argument("--concurrency", type=int, default=4, help="jobs at a time for each queue (default 4)")
        parser.add_argument("--time-limit", type=float, default=600, help="seconds for a job, or 0 (default 600)")
        parser.add_argument("--grace", type=float, default=20, help="seconds for jobs after a stop (default 20)")
        parser.add_argument("--no-relay", action="store_true", help="leave the outbox to a separate relay")
        parser.add_argument(
            "--former-credentials",
            action="append",
            default=[],
            metavar="FILE",
            help="let the relay open the rows of a former service (repeatable)",
        )
        parser.add_argument("--reload", action="store_true", help="start again when code changes, for development")

    def handle(self, *args: Any, **options: Any) -> None:
        ensure_log_handler()
        try:
            with reloading_on_change() if options["reload"] else nullcontext() as stop:
                self._run_worker(options, stop)
        except sealmq.SealMQError as error:
            raise CommandError(error) from error
        except KeyboardInterrupt:
            pass

    def _run_worker(self, options: dict[str, Any], stop: Event | None) -> None:
        chosen, mailboxes = read_settings(), choose_mailboxes(options["names"])
        if not mailboxes:
            raise CommandError("there is nothing to do: name the backend in TASKS, or add SEALMQ['HANDLERS']")
        if former_credentials := options["former_credentials"]:
            if options["no_relay"]:
                raise CommandError("--former-credentials has no effect with --no-relay. Pass it to the separate relay")
            check_former_credentials(former_credentials)
        sources = [source for source in list_sources() if source.mailbox in mailboxes]
        databases = JobConnections(options["concurrency"] * len(sources), options["time_limit"])
        with sealmq.connect(chosen.credentials, tracing=chosen.tracing) as mq, ExitStack() as helpers:
            for source in sources:
                prepare_mailbox(mq, source)
            helpers.enter_context(databases.serving())
            helpers.enter_context(running_chores(mq, sources, options["grace"]))
            if not options["no_relay"]:
                helpers.enter_context(running_relay(former_credentials))
            self.stdout.write(f"working on {', '.join(source.mailbox for source in sources)}")
            self.stdout.flush()
            mq.work_all(
                {source.mailbox: source.handler for source in sources},
                own_process=True,
                stop=stop,
                around=partial(surround_job, databases),
                concurrency=options["concurrency"],
                time_limit=options["time_limit"],
                grace=options["grace"],
            )
