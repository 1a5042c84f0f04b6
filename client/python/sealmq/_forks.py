"""Keeps the sockets and the workers of one process out of its forks."""

import os
import sys
import traceback
import weakref
from typing import NoReturn, Protocol


class _Socket(Protocol):
    def fileno(self) -> int: ...


_private: weakref.WeakSet[_Socket] = weakref.WeakSet()


def keep_from_forks(connection: _Socket) -> None:
    """Have every fork drop a socket, so that its peer sees the end of this process."""
    _private.add(connection)


class ForkExit:
    """Ends a fork that leaves the block. It must neither run the parent's cleanup nor go on as a copy of the worker."""

    def __init__(self) -> None:
        self._pid = os.getpid()

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, stack: object) -> None:
        self.check(error)

    def check(self, error: BaseException | None) -> None:
        if os.getpid() != self._pid:
            _exit_fork(error)


def _exit_fork(error: BaseException | None) -> NoReturn:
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
