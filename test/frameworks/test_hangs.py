"""Runs two of each guide's workers under a loop that restarts them, while one job always hangs.

The workers are those of the pages, with shorter limits, and with a call of partner.py at the top of their handlers.
"""

import os
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest
import sealmq
from sealmq.testing import Cluster

from partner import HANGING, NEXT, Partner
from project import HERE, Project, create_database, edit

REPOSITORY = HERE.parents[1]
LIMIT, GRACE = 6, 3
SEND_EVERY = 0.4
PATIENCE = 300
SHORT_PYTHON_LIMITS = {"time_limit=60": f"time_limit={LIMIT}, grace={GRACE}"}


def read_page(path: str, pattern: str) -> str:
    return re.findall(pattern, (REPOSITORY / "docs" / path).read_text(), re.M | re.S)[0]


def read_tutorial(name: str, language: str) -> str:
    return read_page(f"start/{name}.md", rf"^```{language}\n(.*?)^```")


def add_call(source: str, call: str) -> str:
    """Begin the handler of a Python worker with a function of calls.py."""
    head = re.findall(r"^(?:async )?def (?:handle|bill)\(message.*\n", source, re.M)[0]
    line = f"    {'await ' if head.startswith('async') else ''}calls.{call}(message)\n"
    return "import calls\n" + edit(source, {head: head + line} | SHORT_PYTHON_LIMITS)


# Each of these writes a worker into a project, and returns its command.


def write_python(project: Project, box: str, call: str) -> str:
    source = edit(read_tutorial("python", "python"), {"billing.orders": box, '"order"': '"{"'})
    (project.directory / "worker.py").write_text(add_call(source, call))
    return "python worker.py"


def write_framework(project: Project, box: str, call: str) -> str:
    path = project.find_handler()
    source = edit(add_call(path.read_text(), call), {f'"{project.service}.orders"': f'"{box}"'})
    if call == "call_in_async_django":
        source = "import os, django\nos.environ['DJANGO_SETTINGS_MODULE'] = 'settings'\ndjango.setup()\n" + source
    path.write_text(source)
    project.run(f"{project.migrate} && sealmq outbox init")
    return project.worker


def write_script(project: Project, box: str, call: str) -> str:
    command = read_page("guides/workers.md", r"^sealmq work thumbnails [^\n]*")
    return edit(command, {"thumbnails": box, " 5m ": f" {LIMIT}s --grace {GRACE}s "})


def write_go(project: Project, box: str, context: str) -> str:
    head = "m *client.Message) error {\n"
    changes = {
        "billing.orders": box,
        '"order"': '"{"',
        "time.Minute)": f"{LIMIT}*time.Second), client.Grace({GRACE}*time.Second), client.Concurrency(8)",
        head: f"{head}if err := callPartner({context}, m); err != nil {{ return err }}\n",
    }
    files = [project.directory / "testdata" / name for name in ("main.go", "calls.go")]
    files[0].write_text(edit(read_tutorial("go", "go"), changes))
    subprocess.run(["go", "build", "-o", project.directory / "worker", *files], cwd=REPOSITORY, check=True)
    return "./worker"


def write_node(project: Project, box: str, signal: str) -> str:
    head = "function handle(message) {\n"
    changes = {
        "billing.orders": box,
        "'order'": "'{'",
        "60_000": f"{LIMIT}_000, grace: {GRACE}_000, concurrency: 8",
        head: f"import {{ callPartner }} from './calls.mjs'\nasync {head}await callPartner(message, {signal})\n",
    }
    (project.directory / "worker.mjs").write_text(edit(read_tutorial("nodejs", "js"), changes))
    (project.directory / "node_modules").mkdir()
    (project.directory / "node_modules/sealmq").symlink_to(REPOSITORY / "client/typescript")
    node = shutil.which("node")
    assert node, "this case needs Node.js"
    return f"{node} worker.mjs"


@dataclass(frozen=True)
class Case:
    write: Callable[[Project, str, str], str]
    call: str
    framework: str = "Flask"
    bad_answer: bytes = b""
    """Without one, the job hangs in its socket."""
    in_log: str = ""
    in_last_error: str = f"time limit of {LIMIT}"


CASES = {
    "socket": Case(write_python, "call_in_socket", in_log="in call_in_socket"),
    # The process ends without a verdict, so only the stacks name the cause.
    "regex": Case(write_python, "call_in_regex", bad_answer=b"hang\n", in_log="in call_in_regex", in_last_error=""),
    "thread-pool": Case(write_framework, "call_in_thread_pool", "Flask", in_log="in call_in_thread_pool"),
    "process-pool": Case(write_framework, "call_in_process_pool", "Flask", in_log="in call_in_process_pool"),
    "to-thread": Case(write_framework, "call_in_to_thread", "FastAPI", in_log="in call_in_to_thread"),
    "async-sqlalchemy": Case(write_framework, "call_in_sqlalchemy", "FastAPI", b"hang\n", "in call_in_sqlalchemy"),
    "async-django": Case(write_framework, "call_in_async_django", "FastAPI", b"hang\n", "in query"),
    "script-with-trap": Case(write_script, ""),
    "go-with-context": Case(write_go, "ctx"),
    "go-without-context": Case(write_go, "context.Background()"),
    "node-with-signal": Case(write_node, "message.signal"),
    "node-without-signal": Case(write_node, "undefined"),
}


def keep_running(project: Project, command: str, is_over: threading.Event) -> None:
    """Restart a worker whenever it has exited. Unlike a service manager, this ends nothing that it leaves behind."""
    while not is_over.is_set():
        worker = project.start("worker", command)
        while worker.poll() is None and not is_over.wait(0.1):
            pass


class Trial:
    """The jobs of one case."""

    def __init__(self, mq: sealmq.Client, box: str, partner: Partner) -> None:
        self._mq, self._box, self._partner = mq, box, partner
        self._good: list[str] = []
        self._deadline = time.monotonic() + PATIENCE

    def run(self) -> sealmq.StoredMessage:
        """Return the dead letter of the job that hangs."""
        self._await("both workers run", lambda: len({c.worker for c in self._partner.calls}) > 1, self._feed_workers)
        self._send_job(HANGING, order_key="customer")
        self._send_job(NEXT, order_key="customer")
        self._await("there is a dead letter", lambda: self._mq.show_mailbox(self._box).dead > 0, self._watch_hang)
        (dead,) = self._list_dead()
        self._await("the last try has ended", lambda: not self._partner.list_hanging())
        assert not self._partner.list_calls(NEXT)
        self._mq.discard_dead(self._box, [dead.seq])
        self._await("the mailbox is empty", lambda: not any(self._mq.peek(self._box)), self._list_dead)
        assert {call.job for call in self._partner.calls if call.is_done} >= {NEXT, *self._good}
        assert self._partner.had_company
        return dead

    def _await(self, what: str, is_true: Callable[[], bool], step: Callable[[], object] = lambda: None) -> None:
        while not is_true():
            assert time.monotonic() < self._deadline, f"it is still not true that {what}"
            step()
            time.sleep(SEND_EVERY)
        assert not self._partner.overlaps, "this job began while the overdue one was still at work"

    def _send_job(self, job: str, order_key: str | None = None) -> None:
        self._mq.send(self._box, '{"order": 1}', headers={"job": job}, order_key=order_key)

    def _send_good_job(self) -> None:
        self._good.append(f"good{len(self._good)}")
        self._send_job(self._good[-1])

    def _feed_workers(self) -> None:
        if not self._mq.show_mailbox(self._box).ready:
            self._send_good_job()

    def _watch_hang(self) -> None:
        assert not self._partner.overlaps, "this job began while the overdue one was still at work"
        assert not self._partner.list_calls(NEXT), "the overdue job was acknowledged unfinished"
        if any(time.monotonic() < call.began + LIMIT + GRACE + 1 for call in self._partner.list_hanging()):
            self._send_good_job()

    def _list_dead(self) -> list[sealmq.StoredMessage]:
        dead = list(self._mq.dead_letters(self._box))
        assert {m.message and m.message.headers["job"] for m in dead} <= {HANGING}, "a good job is a dead letter"
        return dead


def run_case(name: str, directory: Path, mq: sealmq.Client, credentials: Path) -> None:
    case, box, is_over = CASES[name], f"store.{name}", threading.Event()
    mq.ensure_mailbox(box, failures=3, backoff=0.1, backoff_max=0.2)
    project = Project(case.framework, directory, create_database())
    with closing(Partner(case.bad_answer)) as partner, closing(project), ThreadPoolExecutor(2) as loops:
        shutil.copytree(HERE / "hangs", directory, dirs_exist_ok=True)
        shutil.copy(credentials, directory / f"{project.service}.creds")
        project.run(f"export PARTNER={partner.port}")
        project.run(f"export SEALMQ_CONTEXT={credentials}")
        project.run(f"export PYTHONPYCACHEPREFIX={directory.parent}/compiled")
        project.run(f"export PATH={project.path}:{os.defpath}")
        command = case.write(project, box, case.call)
        try:
            for _ in range(2):
                loops.submit(keep_running, project, command, is_over)
            dead = Trial(mq, box, partner).run()
        finally:
            is_over.set()
    assert case.in_last_error in (dead.last_error or "")
    assert case.in_log in project.read_log("worker")


@pytest.fixture(scope="module")
def runs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[None]]]:
    """Starts all selected cases at once, because they mostly wait."""
    names = [name for name in CASES if any(f"[{name}]" in item.name for item in request.session.items)]
    with Cluster() as cluster, ThreadPoolExecutor(len(names)) as pool:
        mq, credentials = cluster.connect("store", owns=["store.>"]), cluster.add_service("store")
        yield {name: pool.submit(run_case, name, tmp_path_factory.mktemp(name), mq, credentials) for name in names}


@pytest.mark.parametrize("name", CASES)
def test_a_job_that_hangs_really_ends_and_costs_no_other_job(runs: dict[str, Future[None]], name: str) -> None:
    runs[name].result()
