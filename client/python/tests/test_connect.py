"""Where a client gets its sidecar from, and what it says if it cannot."""

import asyncio
import base64
import gc
import io
import json
import os
import re
import select
import signal
import socket
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

import pytest
from helpers import PATIENCE, TOKEN, Program, eventually, find_sidecars, is_empty, serving, start_sidecar, working

import sealmq
import sealmq.aio
from sealmq import _program

REPOSITORY = Path(__file__).parents[3]


def refuse(connect, phrase, *args, **options):
    with pytest.raises(sealmq.ConfigError, match=phrase) as caught, connect(*args, **options):
        pass
    assert caught.value.hint and not caught.value.detail.startswith("config")
    return str(caught.value)


def test_credentials_come_from_the_environment(connect, billing_file, shop_file, monkeypatch):
    monkeypatch.chdir(shop_file.parent)
    monkeypatch.setenv("SEALMQ_CONTEXT", shop_file.name)
    with connect() as mq:
        assert mq.ensure_mailbox("shop.own").owner == "shop"
    monkeypatch.setenv("SEALMQ_CREDENTIALS", "\ufeff" + billing_file.read_text().replace("\n", "\r\n"))
    with connect() as mq:
        assert mq.ensure_mailbox("billing.own").owner == "billing"


def test_bad_credentials(connect, billing_file, programs, tmp_path):
    text, place = billing_file.read_text(), {"runtime_dir": programs.runtime_dir}
    refuse(connect, "SEALMQ_CREDENTIALS")
    refuse(connect, "empty", credentials="")
    refuse(connect, "missing.creds", tmp_path / "missing.creds", **place)
    errors = [
        refuse(connect, "cut off|damaged", credentials=text[: len(text) // 2], **place),
        refuse(connect, "=", text),
    ]
    encoded = base64.b64encode(text.encode()).decode()
    for secret in (encoded, encoded[100:], "q0Zx8KdVn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE"):
        assert not re.search(r"[A-Za-z0-9]{20}", refuse(connect, "path", secret, **place))
    assert not any(line in error for error in errors for line in text.splitlines() if len(line) == 64)


def test_no_program(connect, billing_file, tmp_path, monkeypatch, programs):
    foreign = tmp_path / "foreign"
    foreign.write_bytes(b"\x7fELF for another machine")
    foreign.chmod(0o755)
    refuse(connect, "cannot start", billing_file, program=foreign, runtime_dir=programs.runtime_dir)
    monkeypatch.delenv("SEALMQ_PROGRAM", raising=False)
    monkeypatch.setattr(_program, "PACKAGED_PROGRAM", str(tmp_path / "none"))
    refuse(connect, "has no program", billing_file)
    monkeypatch.setattr(sys, "platform", "win32")
    refuse(connect, "pass url", billing_file)


def test_the_command_does_not_start_itself():
    command = os.path.join(sysconfig.get_path("scripts"), "sealmq")
    subprocess.run([command, "version"], env={"SEALMQ_PROGRAM": command}, timeout=PATIENCE, check=True)


def test_no_directory_for_the_socket(connect, billing_file, tmp_path, monkeypatch):
    long = tmp_path / ("x" * 100)
    long.mkdir()
    refuse(connect, "more than 103 bytes", billing_file, runtime_dir=long)
    refuse(connect, "no directory", billing_file, runtime_dir=billing_file)
    monkeypatch.setenv("TMPDIR", str(long))
    with connect(billing_file) as mq:  # It goes on to the next place.
        eventually(mq.is_ready)
    assert list(long.iterdir()) == []


def test_the_child_gets_the_memory_limit(billing_file):
    refuse(sealmq.connect, "at least 24MiB", billing_file, memory=1 << 20)


def test_a_forgotten_client_ends_its_child(billing_file, programs):
    mq = sealmq.connect(billing_file, runtime_dir=programs.runtime_dir)
    assert find_sidecars(programs.runtime_dir)
    del mq
    eventually(lambda: not find_sidecars(programs.runtime_dir))


def test_the_connections_of_an_ended_event_loop_are_closed(billing_file):
    def count_files_after_loops(loops):
        for _ in range(loops):
            asyncio.run(mq.is_ready())
        gc.collect()
        return len(os.listdir("/dev/fd"))

    mq = sealmq.aio.connect(billing_file)
    assert count_files_after_loops(1) + 10 > count_files_after_loops(20)
    asyncio.run(mq.close())


def test_a_blocked_event_loop_is_no_outage(billing_file, box):
    async def main():
        async with sealmq.aio.connect(billing_file, timeout=0.05) as mq:
            sending = asyncio.ensure_future(mq.send(box, b"", idempotency_key=""))
            for _ in range(3):
                await asyncio.sleep(0)
                time.sleep(0.1)
            await sending

    with pytest.raises(sealmq.InvalidRequestError):  # Only the child refuses an empty key.
        asyncio.run(main())


def test_a_running_sidecar(connect, billing_file, box, monkeypatch):
    sidecar, url = start_sidecar(billing_file, "127.0.0.1:0")
    monkeypatch.setenv("SEALMQ_SIDECAR_URL", url)
    monkeypatch.setenv("SEALMQ_SIDECAR_TOKEN", TOKEN + "\n")
    try:
        with connect(url=url, token="wrong") as mq, pytest.raises(sealmq.ConfigError, match="bad_token"):
            mq.send(box, b"")
        with connect() as mq, working(mq, box, lambda m: None):
            mq.send(box, b"")
            eventually(lambda: is_empty(mq, box))
            sidecar.send_signal(signal.SIGTERM)
            sidecar.wait(PATIENCE)
            eventually(lambda: not mq.is_ready())
            with pytest.raises(sealmq.UnavailableError) as caught:
                mq.send(box, b"")
            assert (caught.value.outcome, caught.value.retryable) == ("definite", True)
            sidecar, _ = start_sidecar(billing_file, url.removeprefix("http://"))
            mq.send(box, b"")
            eventually(lambda: is_empty(mq, box))
    finally:
        sidecar.kill()
        sidecar.wait()


def relay_until_silent(front, url, seconds):
    with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2]))) as back:
        while ready := select.select([front, back], [], [], seconds)[0]:
            if not (data := ready[0].recv(65536)):
                return
            (back if ready[0] is front else front).sendall(data)


LONG_JOBS = """
import asyncio, os, threading, time, sealmq, sealmq.aio
stop = threading.Event()

def handle(m):
    stop.set()
    time.sleep(17)
    print(m.attempt, m.cancelled, flush=True)

async def work():
    stopping = asyncio.Event()

    async def handle_async(m):
        stopping.set()
        await asyncio.to_thread(handle, m)

    async with sealmq.aio.connect() as mq:
        await mq.work(os.environ["BOX"], handle_async, stop=stopping, grace=60)

if os.environ["CLIENT"] == "asyncio":
    asyncio.run(work())
else:
    with sealmq.connect() as mq:
        mq.work(os.environ["BOX"], handle, stop=stop, grace=60)
"""


def test_long_jobs_survive_a_proxy_that_closes_silent_connections(owner, billing_file, box):
    """Both clients run side by side, because heartbeats take real time."""
    sidecar, url = start_sidecar(billing_file, "127.0.0.1:0")
    workers = []
    try:
        with serving(lambda front: relay_until_silent(front, url, 15)) as proxy:
            for client in ("blocking", "asyncio"):
                mailbox = owner.ensure_mailbox(f"{box}.{client}").name
                owner.send(mailbox, b"")
                variables = {"SEALMQ_SIDECAR_URL": proxy, "SEALMQ_SIDECAR_TOKEN": TOKEN}
                variables |= {"BOX": mailbox, "CLIENT": client}
                workers.append((Program([sys.executable, "-c", LONG_JOBS], env=variables, cwd="/"), mailbox))
            for program, mailbox in workers:
                assert program.read() == "1 False"
                assert program.wait(PATIENCE) == 0
                assert is_empty(owner, mailbox)
    finally:
        for process in (sidecar, *(program for program, _ in workers)):
            process.kill()
            process.wait()


def test_a_worker_leaves_a_stream_whose_heartbeats_have_stopped(connect, monkeypatch):
    monkeypatch.setattr(sealmq._jobs, "HEARTBEAT_EVERY", 0.02)
    requests = []

    def serve(connection):
        requests.append(connection.recv(65536))
        if len(requests) == 1:
            line = b'{"kind":"Heartbeat"}\n'
            connection.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n" % (len(line), line))
            connection.recv(1)
        else:
            problem = {"status": 400, "code": "bad_request", "detail": "the end", "hint": ""}
            refusal = json.dumps(problem | {"outcome": "definite", "retryable": False}).encode()
            connection.sendall(b"HTTP/1.1 400 Bad Request\r\nContent-Length: %d\r\n\r\n%s" % (len(refusal), refusal))

    with serving(serve) as url, connect(url=url, token=TOKEN) as mq, pytest.raises(sealmq.SealMQError, match="the end"):
        mq.work("box", print)
    assert len(requests) == 2


@pytest.mark.parametrize(("timeout", "query"), [(None, b""), (120, b"?timeout=120000ms"), (3600, b"?timeout=600000ms")])
def test_a_sidecar_at_a_url_learns_the_timeout_that_the_caller_has_given(connect, timeout, query):
    targets = []

    def serve(connection):
        targets.append(connection.recv(65536).split()[1])

    with serving(serve) as url, connect(url=url, token=TOKEN, timeout=timeout) as mq:
        for call in (lambda: mq.send("box", b""), lambda: mq.request("box", b"", reply_to="replies")):
            with pytest.raises(sealmq.UnavailableError):
                call()
    assert targets == [b"/v1/mailboxes/box/messages" + query, b"/v1/mailboxes/box/request" + query]


@pytest.mark.parametrize("wrap", [bytes, io.BytesIO])
def test_a_silent_sidecar_does_not_hang_a_call(connect, box, wrap):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with connect(url=url, token=TOKEN, timeout=0.1) as mq, pytest.raises(sealmq.UnavailableError) as caught:
            mq.send(box, wrap(b"x"))
    assert (caught.value.code, caught.value.outcome) == ("timeout", "unknown")


def test_a_send_that_waits_behind_others_fails_in_an_outage(monkeypatch):
    async def main(url):
        async with sealmq.aio.connect(url=url, token=TOKEN, timeout=0.1) as mq:
            await asyncio.gather(mq.send("first", b""), mq.send("second", b""))

    monkeypatch.setattr(sealmq.aio._pool, "_CALLS_AT_ONCE", 1)
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(sealmq.UnavailableError) as caught:
        asyncio.run(main(f"http://127.0.0.1:{silent.getsockname()[1]}"))
    assert (caught.value.outcome, caught.value.retryable) == ("definite", True)


def test_bad_urls(connect, billing_file):
    refuse(connect, "plaintext", url="http://sidecar.invalid:7480", token=TOKEN)
    assert "secret" not in refuse(connect, "invalid", url="http://user:secret@127.0.0.1:7480", token=TOKEN)
    refuse(connect, "token", url="http://127.0.0.1:7480")
    refuse(connect, "own credentials", billing_file, url="http://127.0.0.1:7480", token=TOKEN)


def test_ca_file_that_tls_cannot_read_is_refused_by_name(connect, tmp_path):
    ca_file = tmp_path / "ca.crt"
    ca_file.write_text("-----BEGIN CERTIFICATE-----\n", encoding="utf-16")
    refuse(connect, "ca.crt contains no PEM certificate", url="https://127.0.0.1:1", token=TOKEN, ca_file=ca_file)
