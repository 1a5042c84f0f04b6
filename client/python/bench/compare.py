"""Compares the Python package with boto3 through a sidecar, and with the Node.js client: make bench-python.

It starts three nodes with four mail groups, and two services with credentials files. In each round,
every client runs every load once, in a new process. With --against, it compares two versions of the package instead.
"""

import argparse
import contextlib
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import sealmq

HERE = Path(__file__).parent
PROGRAM = str(Path(sealmq.__file__).parent / "bin" / "sealmq")
CLIENTS = {
    "sealmq": [sys.executable, str(HERE / "load.py"), "blocking"],
    "sealmq.aio": [sys.executable, str(HERE / "load.py"), "asyncio"],
    "boto3": [PROGRAM, "--quiet", "sidecar", "--", sys.executable, str(HERE / "load.py"), "boto3"],
    "Node.js": ["node", str(HERE.parents[1] / "typescript" / "bench" / "load.js")],
}
# Each load has its kind, its concurrency and its number of messages.
LOADS = [("send", 1, 1000), ("send", 16, 4000), ("work", 8, 20000)]
WEB_APPLICATION = """
import sealmq
mq = sealmq.connect()
def app(environ, start_response):
    mq.send("billing.bench", b"x" * 1024)
    start_response("200 OK", [])
    return []
"""


def run_command(directory: str, *arguments: str) -> None:
    environment = {"SEALMQ_CONTEXT": "cluster/context.toml"}
    subprocess.run([PROGRAM, *arguments], cwd=directory, env=environment, check=True, capture_output=True)


@contextlib.contextmanager
def start_cluster(port: int) -> Iterator[str]:
    """Yield the directory that has billing.creds and shop.creds."""
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as nodes:
        run_command(directory, "init", "--out=cluster", f"--port={port}")
        for name in ("n1", "n2", "n3"):
            command = [PROGRAM, "server", f"--config=cluster/nodes/{name}/config.toml"]
            quiet = subprocess.DEVNULL
            node = subprocess.Popen(command, cwd=directory, stdout=quiet, stderr=quiet)
            nodes.enter_context(node)
            nodes.callback(node.kill)
        time.sleep(5)
        run_command(directory, "service", "add", "billing", "--owns=billing.>", "--out=billing.creds")
        run_command(directory, "service", "add", "shop", "--sends=billing.>", "--out=shop.creds")
        yield directory


def run_load(command: list[str], credentials: str, *arguments: object) -> float:
    environment = {**os.environ, "SEALMQ_CONTEXT": credentials}
    return float(subprocess.check_output([*command, *map(str, arguments)], env=environment))


def describe(values: list[float], form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


def compare_rates(directory: str, rounds: int, clients: dict[str, list[str]]) -> None:
    billing, shop = f"{directory}/billing.creds", f"{directory}/shop.creds"
    with sealmq.connect(billing) as owner, sealmq.connect(shop) as sender:
        mailbox = owner.ensure_mailbox("billing.bench").name
        for kind, concurrency, count in LOADS:
            rates = defaultdict(list)
            for _ in range(rounds):
                for name, command in clients.items():
                    if kind == "work":
                        sender.send_batch(mailbox, [b"x" * 1024] * count)
                    credentials = billing if kind == "work" else shop
                    rates[name].append(count / run_load(command, credentials, kind, mailbox, concurrency, count))
                    left = owner.purge_mailbox(mailbox)
                    if left != (0 if kind == "work" else count + 1):  # A sender warms up with one message.
                        sys.exit(f"{name} has left {left} messages after the load {kind}")
            print(f"{kind}, {concurrency} at a time, in messages per second:")
            for name, own in rates.items():
                ratios = [
                    f"{describe([a / b for a, b in zip(own, rates[other], strict=True)], '.2f')} x {other}"
                    for other in ("boto3", "Node.js", f"other {name}")
                    if name.startswith("sealmq") and other in rates
                ]
                print(f"  {name:16} {describe(own, ',.0f'):28}", *ratios, sep="  ", flush=True)


def measure_start_and_memory(directory: str, rounds: int) -> None:
    billing = f"{directory}/billing.creds"
    for name in ("sealmq", "sealmq.aio"):
        seconds = [run_load(CLIENTS[name], billing, "start", "billing.bench", 1, 1) for _ in range(rounds)]
        print(f"{name}: {describe([1000 * s for s in seconds], '.0f')} ms from connect to the answer of a send")
        if sys.platform == "linux":
            peak = run_load(CLIENTS[name], billing, "large", "billing.large", 1, 1024)
            print(f"{name}: {peak:.0f} MiB at the peaks of both processes, to send and receive 1 GiB", flush=True)


def read_memory(pid: int) -> float:
    """Return the proportional set size of a process and its descendants, in MiB."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    own = next(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024
    children = [child for path in Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]
    return own + sum(read_memory(int(child)) for child in children)


def measure_gunicorn(directory: str, name: str, python: str) -> None:
    """Print the memory of a gunicorn with eight workers and its children, after 400 requests that send."""
    Path(directory, "app.py").write_text(WEB_APPLICATION)
    environment = {"SEALMQ_CONTEXT": "shop.creds"}
    for flags in ([], ["--preload"]):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            fd, url = listener.fileno(), f"http://127.0.0.1:{listener.getsockname()[1]}/"
            command = [
                python,
                "-m",
                "gunicorn",
                "--workers=8",
                f"--bind=fd://{fd}",
                "--log-level=error",
                *flags,
                "app:app",
            ]
            with subprocess.Popen(command, cwd=directory, env=environment, pass_fds=[fd]) as server:
                try:
                    time.sleep(5)
                    for _ in range(400):
                        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60).close()
                    print(f"{name}: {read_memory(server.pid):.0f} MiB for gunicorn --workers=8", *flags, flush=True)
                finally:
                    server.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--port", type=int, default=17420, help="the first port of the cluster")
    parser.add_argument("--against", metavar="PYTHON", help="a Python that has another version of the package")
    options = parser.parse_args()
    clients, pythons = CLIENTS, {"sealmq": sys.executable}
    if options.against:
        own = {name: command for name, command in CLIENTS.items() if name.startswith("sealmq")}
        clients = own | {f"other {name}": [options.against, *command[1:]] for name, command in own.items()}
        pythons["other sealmq"] = options.against
    with start_cluster(options.port) as directory:
        compare_rates(directory, options.rounds, clients)
        if not options.against:
            measure_start_and_memory(directory, options.rounds)
        if sys.platform == "linux":
            for name, python in pythons.items():
                measure_gunicorn(directory, name, python)


if __name__ == "__main__":
    main()
