"""Finds and ends the processes that this one has started, and theirs.

Each gets its own signal. A process group would miss those in new sessions, and may have strangers, such as the other
commands of a pipeline. A process whose parent has exited is known by a variable that it has inherited, on Linux only.
"""

from __future__ import annotations

import os
import re
import secrets
import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass

from ._errors import make_config_error

_MARK = "SEALMQ_OWNING_WORKER"
_SPARED = re.compile(
    r" sidecar .*--private /| outbox relay --embedded | from multiprocessing\.resource_tracker import "
)
"""Sidecars, relays and the tracker of multiprocessing run no jobs. They clean up after this process, and exit."""
_MAX_SEARCHES = 20
_KEEP_GIL_SECONDS = 1.0


@dataclass(frozen=True)
class _Process:
    pid: int
    parent: int
    command: str
    variables: bytes = b""


class Descendants:
    def __init__(self) -> None:
        if sys.platform == "linux" and not _has_own_proc():
            raise make_config_error(
                "a worker that owns its process needs /proc to find the processes that jobs have started",
                "Mount /proc for the PID namespace of this process, or pass own_process=False",
            )
        self._mark = secrets.token_hex(16)
        self._frozen: set[int] = set()

    def start_marking(self) -> None:
        os.environ[_MARK] = self._mark

    def stop_marking(self) -> None:
        os.environ.pop(_MARK, None)

    def freeze_all(self) -> None:
        """Stop their work. Unlike their end, that wakes no handler that waits for one, and no pool replaces them."""
        for _ in range(_MAX_SEARCHES):  # One may start another until it is frozen.
            found = self._find_all() - self._frozen
            if not found:
                return
            self._frozen |= found
            _signal_each(found, signal.SIGSTOP)

    def kill_all(self) -> None:
        """End them. That wakes the handlers that wait for one, so this thread then keeps the GIL until it blocks."""
        try:
            self.freeze_all()
        finally:
            sys.setswitchinterval(_KEEP_GIL_SECONDS)
            _signal_each(self._frozen, signal.SIGKILL)

    def _find_all(self) -> set[int]:
        listed = _read_proc() if sys.platform == "linux" else _run_ps()
        others = [process for process in listed if process.pid != os.getpid() and not _SPARED.search(process.command)]
        mark = f"{_MARK}={self._mark}".encode()
        found = {process.pid for process in others if process.parent == os.getpid() or mark in process.variables}
        while children := {process.pid for process in others if process.parent in found} - found:
            found |= children
        return found


def _signal_each(pids: set[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _has_own_proc() -> bool:
    """The numbers of another PID namespace would name the wrong processes."""
    try:
        return os.readlink("/proc/self") == str(os.getpid())
    except OSError:
        return False


def _read_proc() -> list[_Process]:
    listed = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        if status := _read_proc_file(name, "stat"):
            parent = int(status.rpartition(b")")[2].split()[1])
            command = os.fsdecode(_read_proc_file(name, "cmdline").replace(b"\0", b" "))
            listed.append(_Process(int(name), parent, command, _read_proc_file(name, "environ")))
    return listed


def _read_proc_file(pid: str, name: str) -> bytes:
    """Return nothing if the process has exited, or belongs to another user."""
    try:
        with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
            return file.read()
    except OSError:
        return b""


def _run_ps() -> list[_Process]:
    command = ["/bin/ps", "-axww", "-o", "pid=", "-o", "ppid=", "-o", "args="]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as ps:
        rows = re.findall(r"^ *(\d+) +(\d+) (.*)", os.fsdecode(ps.communicate()[0]), re.MULTILINE)
    return [_Process(int(pid), int(parent), args) for pid, parent, args in rows if int(pid) != ps.pid]
