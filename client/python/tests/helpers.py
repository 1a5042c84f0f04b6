import asyncio
import contextlib
import glob
import inspect
import json
import os
import queue
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import sealmq.aio
from sealmq._program import find_program

PATIENCE = 60
TOKEN = "t" * 40

loop = asyncio.new_event_loop()
loop.set_default_executor(ThreadPoolExecutor(64))
threading.Thread(target=loop.run_forever, daemon=True).start()


def wait(awaitable):
    async def run():
        try:
            return await awaitable, None
        except BaseException as error:  # KeyboardInterrupt would end the loop.
            return None, error

    result, error = asyncio.run_coroutine_threadsafe(run(), loop).result()
    if error:
        raise error
    return result


def unwrap(value):
    if isinstance(value, tuple):
        return tuple(map(unwrap, value))
    return value.wrapped if isinstance(value, Blocking) else value


def make_blocking(value):
    if inspect.isawaitable(value):
        return make_blocking(wait(value))
    if inspect.isasyncgen(value):
        return iter(lambda: wait(anext(value, None)), None)
    if isinstance(value, list):
        return [make_blocking(item) for item in value]
    return Blocking(value) if isinstance(value, sealmq.aio.Message) else value


class Blocking:
    """Gives a client or a message of sealmq.aio the methods of the blocking one."""

    def __init__(self, wrapped):
        self.wrapped = wrapped

    def __getattr__(self, name):
        found = getattr(self.wrapped, name)
        if not inspect.ismethod(found):
            return found
        return lambda *args, **options: make_blocking(found(*unwrap(args), **dict(map(unwrap, options.items()))))

    def __enter__(self):
        wait(self.wrapped.__aenter__())
        return self

    def __exit__(self, *_):
        self.close()

    def open_body(self, message):
        file = tempfile.TemporaryFile()  # noqa: SIM115
        file.writelines(make_blocking(self.wrapped.open_body(unwrap(message))))
        file.seek(0)
        return file

    def work(self, mailbox, handler, stop=None, **options):
        def call(message):
            try:
                handler(Blocking(message))
            except BaseException as error:
                return error

        async def handle(message):
            if error := await asyncio.to_thread(call, message):
                raise error

        async def run():
            stopping = asyncio.Event()

            async def pass_stop_on():
                while not (stop and stop.is_set()):
                    await asyncio.sleep(0.01)
                stopping.set()

            passing = asyncio.ensure_future(pass_stop_on())
            try:
                chosen = handler if inspect.iscoroutinefunction(handler) else handle
                await self.wrapped.work(mailbox, chosen, stop=stopping, **options)
            finally:
                passing.cancel()

        wait(run())


def eventually(check):
    deadline = time.monotonic() + PATIENCE
    while not (result := check()):
        assert time.monotonic() < deadline, "the condition was not met in time"
        time.sleep(0.02)
    return result


@contextlib.contextmanager
def working(mq, mailbox, handler, **options):
    """Run a worker during the block, and raise what it raises."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(mq.work, mailbox, handler, stop=stop, **options)
        try:
            yield stop
        finally:
            stop.set()
        running.result(PATIENCE)


def is_empty(mq, mailbox):
    shown = mq.show_mailbox(mailbox)
    return shown.ready + shown.leased + shown.delayed == 0


def find_sidecars(directory):
    """Return the process IDs and the command lines of the children that have their sockets below a directory."""
    lines = subprocess.run(["ps", "-axww", "-o", "pid=,args="], capture_output=True, text=True, check=True).stdout
    return {int(line.split()[0]): line for line in lines.splitlines() if f"--private {directory}/" in line}


def freeze(pid):
    """Stop a process, and wait for that. Its threads go on until one of them has taken the signal."""
    os.kill(pid, signal.SIGSTOP)
    eventually(lambda: subprocess.check_output(["ps", "-o", "stat=", "-p", str(pid)]).strip().startswith(b"T"))


def kill_sidecar(directory):
    (pid,) = find_sidecars(directory)
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: pid not in find_sidecars(directory))


def start_sidecar(billing_file, address, *flags):
    command = [find_program(None), "--context", billing_file, "-o", "json", "sidecar", "--listen", address]
    command += ["--grace=0s", *flags]
    sidecar = subprocess.Popen(command, env={"SEALMQ_SIDECAR_TOKEN": TOKEN}, stdout=subprocess.PIPE)
    with sidecar.stdout:
        return sidecar, json.loads(sidecar.stdout.readline())["url"]


@contextlib.contextmanager
def serving(serve):
    """Call a function in a thread for each connection to a URL."""

    def serve_and_close(connection):
        with connection, contextlib.suppress(OSError):
            serve(connection)

    def accept_all():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=serve_and_close, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept_all, daemon=True).start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


class Program(subprocess.Popen):
    """A process in its own group, whose output is read line by line."""

    def __init__(self, command, **options):
        super().__init__(command, stdout=subprocess.PIPE, text=True, **{"start_new_session": True} | options)
        self.lines = queue.SimpleQueue()
        threading.Thread(target=lambda: [self.lines.put(line.strip()) for line in self.stdout], daemon=True).start()

    def read(self):
        return self.lines.get(timeout=PATIENCE)

    def kill_group(self):
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)


class Programs:
    def __init__(self, directory, variables):
        self.directory = directory
        self.runtime_dir = tempfile.mkdtemp(prefix="run", dir="/tmp")
        self.environment = {**os.environ, **variables, "TMPDIR": self.runtime_dir, "PYTHONUNBUFFERED": "1"}
        self.started = []

    def write(self, source):
        prelude = "import asyncio, os, signal, sys, time, sealmq\nBOX = os.environ['BOX']\n"
        (self.directory / "app.py").write_text(prelude + textwrap.dedent(source))

    def run(self, *arguments, **options):
        self.started.append(Program([sys.executable, *arguments], cwd=self.directory, env=self.environment, **options))
        return self.started[-1]

    def start(self, source, **options):
        self.write(source)
        return self.run("app.py", **options)

    def check_nothing_is_left(self):
        for program in self.started:
            program.kill_group()
        eventually(lambda: not find_sidecars(self.runtime_dir))
        left = glob.glob("sealmq*", root_dir=self.runtime_dir) + glob.glob("sealmq*/*", root_dir=self.runtime_dir)
        assert not left, left

    def kill(self):
        for program in self.started:
            program.kill_group()
            program.wait()
        shutil.rmtree(self.runtime_dir)
