"""Runs the commands of `sealmq outbox` that need only the database."""

from __future__ import annotations

import json
import os
import subprocess
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import CommandError

from .._errors import SealMQError
from .._program import find_program
from ._address import build_database_variables
from ._program import explain_output
from ._settings import read_settings

_EXIT_FINDINGS = 11
_TIMEOUT_SECONDS = 120


def run_outbox_command(*arguments: str) -> dict[str, Any]:
    """Return the command's document, or raise CommandError."""
    try:
        variables = build_database_variables()
        command = [find_program(None), "--output=json", "outbox", *arguments, f"--schema={read_settings().schema}"]
        options: Any = {"stdin": subprocess.DEVNULL, "capture_output": True, "timeout": _TIMEOUT_SECONDS}
        done = subprocess.run(command, env=os.environ | variables, **options)
    except (ImproperlyConfigured, OSError, SealMQError, subprocess.TimeoutExpired) as error:
        raise CommandError(error) from error
    if done.returncode not in (0, _EXIT_FINDINGS):
        raise CommandError(explain_output(done.stderr.decode(errors="replace").strip()))
    return dict(json.loads(done.stdout))
