"""A server that every job of test_hangs.py calls. A job's work lasts for as long as its connection is open."""

import socket
import threading
import time
from contextlib import suppress
from dataclasses import dataclass

HANGING, NEXT = "hanging", "next-of-its-key"
GOOD_SECONDS = 1.5


@dataclass
class Call:
    worker: str
    job: str
    connection: socket.socket
    began: float
    is_done: bool = False

    def is_open(self) -> bool:
        """Ask the kernel, which knows of a close before it accepts any later connection."""
        try:
            return bool(self.connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT))
        except OSError as error:
            return isinstance(error, BlockingIOError)


class Partner:
    """Answers a good job after a while, and the job that hangs with `bad_answer`, which may be nothing."""

    def __init__(self, bad_answer: bytes) -> None:
        self.calls: list[Call] = []
        self.overlaps: list[str] = []
        self.had_company = False
        """Whether a good job has run in the same worker as the one that hangs."""
        self._bad_answer = bad_answer
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept_calls, daemon=True).start()

    def list_calls(self, job: str) -> list[Call]:
        return [call for call in self.calls if call.job == job]

    def list_hanging(self) -> list[Call]:
        return [call for call in self.list_calls(HANGING) if call.is_open()]

    def close(self) -> None:
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for call in self.calls:
            call.connection.close()

    def _accept_calls(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve_call, args=self._listener.accept()[:1], daemon=True).start()

    def _serve_call(self, connection: socket.socket) -> None:
        with suppress(OSError, ValueError):  # A worker can end at any moment.
            worker, job = connection.recv(100).decode().split()
            if job in (HANGING, NEXT) and self.list_hanging():
                self.overlaps.append(job)
            is_repeat = bool(self.list_calls(job))
            call = Call(worker, job, connection, time.monotonic())
            self.calls.append(call)
            if job == HANGING:
                self._await_company(call)
                connection.sendall(self._bad_answer)
            else:
                time.sleep(0 if is_repeat else GOOD_SECONDS)
                connection.sendall(b"fine\n")
            call.is_done = connection.recv(100) == b"done\n"

    def _await_company(self, hanging: Call) -> None:
        """Let the trouble begin while a good job runs in the same worker, unless none comes."""
        while time.monotonic() < hanging.began + GOOD_SECONDS:
            if any(c.worker == hanging.worker and c.job != HANGING and c.is_open() for c in self.calls):
                self.had_company = True
                return
            time.sleep(0.02)
