"""A real cluster for the tests of a program that uses SealMQ. With pytest, ask for the fixture `sealmq_cluster`.

def test_order(sealmq_cluster):
    billing = sealmq_cluster.connect("billing", owns=["billing.>"])
    shop = sealmq_cluster.connect("shop", sends=["billing.orders"])
    billing.ensure_mailbox("billing.orders")
    shop.send("billing.orders", b"order 17")
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import weakref
from collections.abc import Iterable
from pathlib import Path
from typing import Unpack

from ._client import Client
from ._errors import make_config_error
from ._help import list_options
from ._options import ConnectOptions
from ._program import explain_start_failure, find_program

__all__ = ["Cluster"]


@list_options
class Cluster:
    """A cluster on free local ports, with TLS, permissions and encryption as in production."""

    def __init__(self, *, nodes: int = 1, program: str | os.PathLike[str] | None = None) -> None:
        self._program = find_program(program)
        self._temporary = tempfile.TemporaryDirectory(prefix="sealmq-test-")
        self._directory = Path(self._temporary.name)
        self._clients: list[Client] = []
        data = self._directory / "cluster"
        # This hides the user's own context from the program, and keeps the program from creating one.
        self._environment = {"HOME": str(self._directory), "SEALMQ_CONTEXT": str(data / "context.toml")}
        command = [self._program, "dev", "--data", str(data), "--nodes", str(nodes), "--port", "0", "--output", "json"]
        log = self._directory / "log"
        with log.open("wb") as errors:
            try:
                process = subprocess.Popen(
                    command, env=self._environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
                )
            except OSError as error:
                self._temporary.cleanup()
                raise explain_start_failure(self._program, error) from error
        self._stop = weakref.finalize(self, _stop_nodes, os.getpid(), process, _start_guard(process, self._directory))
        assert process.stdout
        if not process.stdout.readline():
            detail = f"the test cluster has not started: {log.read_text(errors='replace').strip()}"
            self.close()
            raise make_config_error(detail, "")

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the clients from `connect`, stop the nodes and delete their files."""
        for client in self._clients:
            client.close()
        self._stop()
        self._temporary.cleanup()

    def add_service(self, name: str, *, owns: Iterable[str] = (), sends: Iterable[str] = ()) -> Path:
        """Run `sealmq service add`, and return the path of the credentials file. A repeat adds patterns.

        Put the path into $SEALMQ_CONTEXT for code that calls `connect` itself.
        """
        path = self._directory / f"{name}.creds"
        patterns = [f"--owns={p}" for p in _list_patterns(owns)] + [f"--sends={p}" for p in _list_patterns(sends)]
        if patterns or not path.exists():
            # Services of different tests may own the same mailboxes.
            self.run("service", "add", "--yes", f"--out={path}", *patterns, "--", name)
        return path

    def connect(
        self, name: str, *, owns: Iterable[str] = (), sends: Iterable[str] = (), **options: Unpack[ConnectOptions]
    ) -> Client:
        """Add a service with the patterns in `owns` and `sends`, and return a client of it."""
        options["program"] = options.get("program") or self._program
        client = Client(self.add_service(name, owns=owns, sends=sends), **options)
        self._clients.append(client)
        return client

    def run(self, *arguments: str) -> str:
        """Run the program sealmq as an operator of this cluster, and return what it prints."""
        command = [self._program, "--as", "admin", *arguments]
        done = subprocess.run(command, env=self._environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode != 0:
            raise make_config_error(f"a command of the test cluster has failed: {done.stderr.strip()}", "")
        return done.stdout


def _list_patterns(patterns: Iterable[str]) -> list[str]:
    return [patterns] if isinstance(patterns, str) else list(patterns)


def _start_guard(nodes: subprocess.Popen[bytes], directory: Path) -> subprocess.Popen[bytes]:
    """Start a process that removes the cluster when its standard input ends, because the test was killed."""
    script = 'read -r line; kill -9 "$1"; sleep 1; rm -rf "$2"'
    command = ["/bin/sh", "-c", script, "sealmq-guard", str(nodes.pid), str(directory)]
    quiet = subprocess.DEVNULL
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, start_new_session=True)


def _stop_nodes(owner: int, nodes: subprocess.Popen[bytes], guard: subprocess.Popen[bytes]) -> None:
    if os.getpid() == owner:  # A fork must leave the cluster to the test.
        for process in (guard, nodes):
            with process:
                process.kill()
