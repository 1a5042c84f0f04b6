"""The command sealmq."""

import os
import sys

from ._errors import ConfigError
from ._program import become_program, find_program


def main() -> None:
    """Replace this process with the program of the package."""
    try:
        program = find_program(None)
        if os.path.realpath(program) == os.path.realpath(sys.argv[0]):  # This command would start itself without end.
            del os.environ["SEALMQ_PROGRAM"]
            program = find_program(None)
        become_program(program, sys.argv[1:], os.environ)
    except ConfigError as error:
        sys.exit(f"sealmq: {error}")


if __name__ == "__main__":
    main()
