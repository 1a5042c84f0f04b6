"""Finds and starts the program sealmq."""

import os
import platform
import shutil
import signal
import sys
from collections.abc import Mapping, Sequence
from typing import NoReturn

from ._errors import ConfigError, make_config_error

PACKAGED_PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin", "sealmq")

_OTHER_WAYS = (
    "Install the wheel for this platform, or name the program in $SEALMQ_PROGRAM. "
    "To use a sidecar that is already running, pass url and token to connect"
)


def find_program(chosen: str | os.PathLike[str] | None) -> str:
    """Return the path of the chosen program, of the one in $SEALMQ_PROGRAM, or of the one in this package."""
    if sys.platform not in ("linux", "darwin"):
        raise make_config_error(
            f"the package cannot start its program on {platform.system()}",
            "Run sealmq sidecar yourself, and pass url and token to connect",
        )
    name = os.fspath(chosen or os.environ.get("SEALMQ_PROGRAM", ""))
    if name:
        return os.path.abspath(shutil.which(name) or name)
    if not os.path.exists(PACKAGED_PROGRAM):
        raise make_config_error(
            f"this installation has no program for {platform.system()} on {platform.machine()}", _OTHER_WAYS
        )
    return PACKAGED_PROGRAM


def become_program(program: str, arguments: Sequence[str], environment: Mapping[str, str]) -> NoReturn:
    """Replace this process with the program."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores this signal, and the program would inherit that.
    try:
        os.execve(program, [program, *arguments], environment)
    except OSError as error:
        raise explain_start_failure(program, error) from error


def explain_start_failure(program: str, error: OSError) -> ConfigError:
    return make_config_error(f"cannot start {program}: {error.strerror}", _OTHER_WAYS)
