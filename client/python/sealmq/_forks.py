"""Keeps the sockets and the workers of one process out of its forks."""

import os
import sys
import traceback
import weakref
from typing import NoReturn, Protocol


class _Socket(Protocol):
    def fileno(self) -> int: ...


_private: "weakref.WeakSet[_Socket]" = weakref.WeakSet()


def keep_from_forks(connection: _Socket) -> None:
    """Have every fork drop a socket, so that its peer sees the end of this process."""
    _private.add(connection)


def exit_fork(error: BaseException | None) -> NoReturn:
    """End a fork that has left the handler which made it. It would otherwise go on as a copy of the worker."""
    status = (error.code if isinstance(error, SystemExit) else error) or 0
    try:
        if error and not isinstance(status, int):
            traceback.print_exception(error)
        sys.stdout.flush()
    finally:
        os._exit(status if isinstance(status, int) else 1)


def _drop_private_sockets() -> None:
    # Closing a socket could wait for a lock that a thread of the parent holds, so its number gets another file instead.
    numbers = [connection.fileno() for connection in _private if connection.fileno() >= 0]
    _private.clear()
    if numbers:
        with open(os.devnull, "rb") as nothing:
            for number in numbers:
                os.dup2(nothing.fileno(), number, inheritable=False)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_drop_private_sockets)
