"""The command that runs the relay, and the other commands of `sealmq outbox`."""

from __future__ import annotations

from argparse import REMAINDER, ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import connections

from sealmq._errors import SealMQError
from sealmq._program import become_program, find_program
from sealmq.django._address import build_relay_environment
from sealmq.django._settings import read_settings


class Command(BaseCommand):
    help = "Becomes `sealmq outbox COMMAND`, such as relay or status, with the database of the settings."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("command", metavar="COMMAND")
        parser.add_argument("arguments", nargs=REMAINDER, help="the flags of that command")

    def handle(self, *args: Any, **options: Any) -> None:
        chosen = read_settings()
        try:
            arguments = ["outbox", options["command"], f"--schema={chosen.schema}", *options["arguments"]]
            connections.close_all()
            become_program(find_program(None), arguments, build_relay_environment())
        except (ImproperlyConfigured, SealMQError) as error:
            raise CommandError(error) from error
