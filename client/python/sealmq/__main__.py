"""The command sealmq."""

import os
import signal
import sys

from ._errors import ConfigError
from ._program import explain_start_failure, find_program


def main() -> None:
    """Replace this process with the program of the package."""
    try:
        program = find_program(None)
        if os.path.realpath(program) == os.path.realpath(sys.argv[0]):  # This command would start itself without end.
            del os.environ["SEALMQ_PROGRAM"]
            program = find_program(None)
        # Python ignores this signal, and the program would inherit that.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        os.execv(program, [program, *sys.argv[1:]])
    except ConfigError as error:
        sys.exit(f"sealmq: {error}")
    except OSError as error:
        sys.exit(f"sealmq: {explain_start_failure(program, error)}")


if __name__ == "__main__":
    main()
