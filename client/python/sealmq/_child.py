"""Runs the program sealmq as a private sidecar.

The child's standard input is the lifeline: a pipe to which nobody writes. This process and its forks hold the other
end, and the child exits when the last of them has closed it, however that happened. They all keep the reading end too,
so that any of them can restart a child that has died. The new child has the same lifeline, socket and directory, and
finds the pins of the earlier one there. A child that runs repairs its directory, so a missing socket is not its end.
"""

from __future__ import annotations

import json
import logging
import os
import select
import shutil
import socket
import stat
import subprocess
import tempfile
import threading
import time
import weakref
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, BinaryIO

from ._clock import read_clock
from ._errors import ConfigError, SealMQError, UnavailableError, make_closed_error, make_config_error
from ._forks import keep_from_forks
from ._program import explain_start_failure

_log = logging.getLogger("sealmq.sidecar")

_SOCKET_NAME = "api.sock"
_DIRECTORY_PREFIX = "sealmq-"
_MAX_SOCKET_PATH = 103  # This is the limit of macOS.
_START_SECONDS = 60
_EXIT_SECONDS = 15
_REPAIR_SECONDS = 5
_LAST_LOG_SECONDS = 1
_LEVELS = {"DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARN": logging.WARNING}


class Child:
    """A private sidecar. It is safe for concurrent use, and in forks."""

    def __init__(self, command: list[str], environment: Mapping[str, str], parent_dir: str | None) -> None:
        self._command = command
        self._environment = environment
        self._parent_dir = parent_dir
        self._home: _Home | None = None
        self._locks: dict[int, threading.Lock] = {}
        self._closed = False
        self._forwarder: threading.Thread | None = None

    def _get_lock(self) -> threading.Lock:
        # A fork needs its own lock, because another thread may have held that of the parent.
        return self._locks.setdefault(os.getpid(), threading.Lock())

    def find_socket(self) -> str | None:
        """Return the path of the socket, or None if this process must start a child first."""
        home = self._home
        return home.socket if home and home.is_usable() else None

    def ensure_running(self) -> str:
        """Start the child unless it is listening, and return the path of its socket."""
        with self._get_lock():
            if self._closed:
                raise make_closed_error()
            home = self._home
            if home:
                home.await_repair()
            if home and home.is_usable():
                if not _is_listening(home.socket):
                    _log.warning("the sidecar has died, and is started again")
                    self._start(home)
                return home.socket
            self._home = None
            if home:
                home.leave()
            home = _Home(self._parent_dir)
            try:
                self._start(home)
            except BaseException:
                home.leave()
                raise
            self._home = home
            return home.socket

    def _start(self, home: _Home) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            keep_from_forks(ours)
            try:
                process = subprocess.Popen(
                    [*self._command, "--private", home.directory],
                    env=self._environment,
                    cwd="/",
                    stdin=home.lifeline,
                    stdout=theirs.fileno(),
                    stderr=theirs.fileno(),
                    start_new_session=True,  # The signals of a terminal are for the application.
                )
            except OSError as error:
                raise explain_start_failure(self._command[0], error) from error
            theirs.close()
            output = ours.makefile("rb")  # It keeps the socket open.
            try:
                ours.settimeout(_START_SECONDS)
                _await_start(output)
                ours.settimeout(None)
            except BaseException:
                process.kill()
                process.wait()
                output.close()
                raise
        forwarder = threading.Thread(target=_forward_log, args=(output, process), name="sealmq-log", daemon=True)
        forwarder.start()
        self._forwarder = forwarder

    def close(self) -> None:
        """Give up this process's share of the child. If it was the last, wait for the child's exit and its log."""
        with self._get_lock():
            self._closed = True
            home, self._home = self._home, None
        if home and home.leave() and self._forwarder and self._forwarder is not threading.current_thread():
            self._forwarder.join(_LAST_LOG_SECONDS)


class _Home:
    """What outlasts a restart of the child: its private directory and its lifeline."""

    def __init__(self, parent_dir: str | None) -> None:
        self.directory = _make_private_directory(parent_dir)
        self.socket = os.path.join(self.directory, _SOCKET_NAME)
        self.lifeline, held = os.pipe()
        self._inode = os.fstat(held).st_ino
        self._held = held
        self._close_pipe = weakref.finalize(self, _close_pipe_ends, self._inode, self.lifeline, held)
        # Other exit handlers may still send.
        self._close_pipe.atexit = False

    def is_usable(self) -> bool:
        """Report false in a fork that has changed its user or closed its files, and if the directory was removed."""
        try:
            directory = os.lstat(self.directory)
        except OSError:
            return False
        is_own = stat.S_ISDIR(directory.st_mode) and directory.st_uid == os.geteuid()
        return is_own and _is_pipe_end(self._inode, self.lifeline) and _is_pipe_end(self._inode, self._held)

    def await_repair(self) -> None:
        """Give the child time to replace a socket that was deleted. Only that child has the learned pins."""
        deadline = read_clock() + _REPAIR_SECONDS
        while _is_missing(self.socket) and read_clock() < deadline:
            time.sleep(0.02)

    def leave(self) -> bool:
        """Give up this process's share, and report whether it was the last."""
        if not self.is_usable():
            self._close_pipe()
            return False
        _close_pipe_ends(self._inode, self._held)
        waiting = select.poll()
        waiting.register(self.lifeline, select.POLLIN)
        was_last = bool(waiting.poll(0))
        self._close_pipe()
        if not was_last:
            return False
        # The child removes the directory as its last step, unless it has died.
        deadline = read_clock() + _EXIT_SECONDS
        while _is_locked(self.directory) and read_clock() < deadline:
            time.sleep(0.002)
        shutil.rmtree(self.directory, ignore_errors=True)
        return True


def _is_missing(path: str) -> bool:
    try:
        os.lstat(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _is_locked(directory: str) -> bool:
    """Report whether a child holds the lock of its directory."""
    import fcntl  # Windows lacks the module, and can use the package with a URL.

    try:
        with open(os.path.join(directory, "lock"), "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _is_pipe_end(inode: int, fd: int) -> bool:
    try:
        return os.fstat(fd).st_ino == inode
    except OSError:
        return False


def _close_pipe_ends(inode: int, *ends: int) -> None:
    for fd in ends:
        if _is_pipe_end(inode, fd):  # A fork may have closed all its files, and reused their numbers.
            os.close(fd)


def _make_private_directory(chosen: str | None) -> str:
    """Create a directory that only this user can enter, in the first place that suits a socket."""
    candidates = (
        [chosen] if chosen else [os.environ.get("TMPDIR"), "/tmp", os.environ.get("XDG_RUNTIME_DIR"), "/dev/shm"]
    )
    reasons = []
    for parent in filter(None, candidates):
        try:
            directory = os.path.abspath(tempfile.mkdtemp(prefix=_DIRECTORY_PREFIX, dir=parent))
        except OSError as error:
            reasons.append(f"{parent}: {error.strerror}")
            continue
        if len(os.fsencode(os.path.join(directory, _SOCKET_NAME))) <= _MAX_SOCKET_PATH:
            return directory
        os.rmdir(directory)
        reasons.append(f"{parent}: the path of the socket would have more than {_MAX_SOCKET_PATH} bytes")
    raise make_config_error(
        f"there is no directory for the socket of the sidecar ({'; '.join(reasons)})",
        "Name a writable directory with a short path in runtime_dir or $TMPDIR. In Kubernetes, mount an emptyDir",
    )


def _is_listening(path: str) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(1)
        try:
            probe.connect(path)
        except OSError as error:  # A sidecar that is too busy to accept is still there.
            return not isinstance(error, ConnectionRefusedError | FileNotFoundError)
    return True


def _parse_line(line: bytes) -> dict[str, Any]:
    with suppress(ValueError):
        record = json.loads(line)
        if isinstance(record, dict):
            return record
    return {"level": "ERROR", "msg": line.decode(errors="replace").rstrip()}


def _await_start(output: BinaryIO) -> None:
    """Read the child's output until it listens."""
    try:
        for line in output:
            record = _parse_line(line)
            if record.get("kind") == "Sidecar":
                return
            if record.get("kind") == "Error":
                raise _explain_refusal(record)
            _log_record(record)
    except TimeoutError:
        detail = f"the sidecar has not started within {_START_SECONDS} seconds"
        raise UnavailableError("timeout", detail, "Check the load of this machine", retryable=True) from None
    raise UnavailableError(
        "unreachable", "the sidecar has ended at its start", 'See the log "sealmq.sidecar"', retryable=True
    )


def _explain_refusal(record: Mapping[str, Any]) -> SealMQError:
    hint = record.get("hint") or "Pass the whole credentials file that sealmq service add has written"
    return ConfigError("config", record["message"].removeprefix("config: "), hint)


def _log_record(record: dict[str, Any]) -> None:
    level = _LEVELS.get(record.pop("level", ""), logging.ERROR)
    if _log.isEnabledFor(level):
        record.pop("time", None)
        text = record.pop("msg", "")
        _log.log(level, "%s%s", text, "".join(f" {name}={value!r}" for name, value in record.items()))


def _forward_log(output: BinaryIO, process: subprocess.Popen[bytes]) -> None:
    """Pass the child's log on until it exits, and then collect it."""
    with output, suppress(OSError):
        for line in output:
            _log_record(_parse_line(line))
    process.wait()
