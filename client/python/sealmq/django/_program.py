"""Runs the program sealmq as the service of the settings."""

from __future__ import annotations

import json
import os
import subprocess

from .._endpoint import choose_credentials, replace_credentials
from .._errors import ConfigError, make_config_error
from .._program import explain_start_failure, find_program
from ._settings import read_settings


def build_environment() -> dict[str, str]:
    """Return the variables for the program. Unlike a person's command, it must not fall back to a default context."""
    credentials = choose_credentials(read_settings().credentials, None)
    if not credentials:
        hint = "Put their path into SEALMQ['CREDENTIALS'], or their text into $SEALMQ_CREDENTIALS"
        raise make_config_error("there are no credentials", hint)
    return replace_credentials(credentials)


def read_output(*arguments: str, environment: dict[str, str] | None = None) -> str:
    program = find_program(None)
    try:
        done = subprocess.run(
            [program, *arguments], env=environment or os.environ, stdin=subprocess.DEVNULL, capture_output=True
        )
    except OSError as error:
        raise explain_start_failure(program, error) from error
    if done.returncode != 0:
        raise explain_output(done.stderr.decode(errors="replace").strip())
    return done.stdout.decode()


def explain_output(text: str) -> ConfigError:
    try:
        fields = json.loads(text)  # With --output=json, an error is JSON too.
        return make_config_error(fields["message"], fields.get("hint", ""))
    except KeyError, TypeError, ValueError:
        return make_config_error(text, "")
