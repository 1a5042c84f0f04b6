"""A sidecar at an https URL, also with gevent's sockets and with uvloop."""

import contextlib
import io
import itertools
import random
import threading

import pytest
import trustme
from helpers import PATIENCE, TOKEN, eventually, is_empty, start_sidecar, working

import sealmq

LARGE = random.Random(1).randbytes(8 << 20)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    authority = trustme.CA()
    authority.cert_pem.write_to_path(directory / "ca.pem")
    trustme.CA().cert_pem.write_to_path(directory / "other-ca.pem")
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(directory / "sidecar.pem")
    (directory / "sidecar.pem").chmod(0o600)
    return directory


@contextlib.contextmanager
def running_sidecar(billing_file, files, address="127.0.0.1:0"):
    flags = [f"--tls-cert={files}/sidecar.pem", f"--tls-key={files}/sidecar.pem"]
    sidecar, url = start_sidecar(billing_file, address, *flags)
    try:
        yield {"url": url, "token": TOKEN, "ca_file": str(files / "ca.pem")}
    finally:
        sidecar.kill()
        sidecar.wait()


@pytest.fixture(scope="module")
def remote(billing_file, files):
    """The options with which to connect."""
    with running_sidecar(billing_file, files) as options:
        yield options


def check_nothing_is_sent(mq, box, phrase):
    with pytest.raises(sealmq.UnavailableError, match=phrase) as caught:
        mq.send(box, b"")
    assert (caught.value.code, caught.value.outcome) == ("unreachable", "definite")


@pytest.mark.parametrize("wrap", [bytes, io.BytesIO, lambda body: iter([body])], ids=["bytes", "file", "iter"])
def test_a_large_body_makes_the_round_trip(connect, remote, box, wrap):
    with connect(**remote) as mq:
        mq.ensure_mailbox(box, opens="large")
        mq.send(box, wrap(LARGE))
        (message,) = mq.receive(box, wait=PATIENCE)
        with mq.open_body(message) as body:
            assert body.read() == LARGE
        message.ack()


def test_a_worker_gets_its_jobs(connect, remote, box):
    bodies = []
    with connect(**remote) as mq, working(mq, box, lambda m: bodies.append(m.body)):
        mq.send_batch(box, [b"small", LARGE[:1_000_000]])
        eventually(lambda: is_empty(mq, box))
    assert bodies == [b"small", LARGE[:1_000_000]]


def test_an_unknown_authority_is_refused(connect, remote, files, box):
    for ca_file in (None, files / "other-ca.pem"):
        with connect(**remote | {"ca_file": ca_file}) as mq:
            check_nothing_is_sent(mq, box, "CERTIFICATE_VERIFY_FAILED")


def test_a_wrong_name_is_refused(connect, remote, box):
    with connect(**remote | {"url": remote["url"].replace("127.0.0.1", "localhost")}) as mq:
        check_nothing_is_sent(mq, box, "Hostname mismatch")


def test_the_authorities_of_the_system_are_the_default(connect, remote, box, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", remote["ca_file"])
    with connect(**remote | {"ca_file": None}) as mq:
        mq.send(box, b"")


def test_a_new_connection_trusts_a_renewed_file(connect, remote, files, box, tmp_path):
    ca_file = (files / "other-ca.pem").copy(tmp_path / "ca.pem")
    with connect(**remote | {"ca_file": ca_file}) as mq:
        check_nothing_is_sent(mq, box, "CERTIFICATE_VERIFY_FAILED")
        (files / "ca.pem").copy(ca_file)
        mq.send(box, b"")


@pytest.mark.parametrize("make_body", [lambda: LARGE * 4, lambda: itertools.repeat(LARGE)], ids=["bytes", "endless"])
def test_an_early_refusal_is_reported(connect, remote, box, make_body):
    with connect(**remote | {"token": "wrong"}) as mq, pytest.raises(sealmq.ConfigError, match="bad_token"):
        mq.send(box, make_body())
    with connect(**remote) as mq:
        with pytest.raises(sealmq.NotFoundError):
            mq.send(box + ".missing", make_body())
        mq.send(box, b"")


def test_a_dead_sidecar_leaves_doubt_only_about_a_call_under_way(connect, billing_file, files, box):
    with contextlib.ExitStack() as life:
        options = life.enter_context(running_sidecar(billing_file, files))
        has_exited = threading.Event()
        with connect(**options) as idle, connect(**options) as busy:

            def kill_halfway():
                yield b"the first half"
                life.close()
                has_exited.set()
                yield b"the second half"

            idle.send(box, b"before")
            with pytest.raises(sealmq.UnavailableError) as caught:
                busy.send(box, kill_halfway())
            assert (caught.value.outcome, caught.value.retryable) == ("unknown", False)
            # A dying process closes its sockets one by one, and the asyncio client fails at the first.
            assert has_exited.wait(PATIENCE)
            check_nothing_is_sent(idle, box, "cannot connect")
            with running_sidecar(billing_file, files, options["url"].removeprefix("https://")):
                idle.send(box, b"after")
                assert [stored.message.body for stored in busy.peek(box)] == [b"before", b"after"]


GEVENT = """
import threading, gevent
mq = sealmq.connect(**OPTIONS)
mq.ensure_mailbox(BOX, opens="large")

# The sends run only if the receive lets other greenlets run, and the timeout only if it reaches the socket.
try:
    with gevent.Timeout(0.05):
        mq.receive(BOX, wait=600)
except gevent.Timeout:
    print("interrupted")
replies = mq.ensure_mailbox(BOX + ".second").name
receiving = gevent.spawn(mq.receive, replies, wait=600)
gevent.sleep(0.05)
mq.send(replies, "woken")
print(receiving.get()[0].text())

bodies = [b"%d" % n for n in range(20)] + [b"x" * 3_000_000]
sends = [gevent.spawn(mq.send, replies if len(body) < 9 else BOX, body) for body in bodies]
ids = {sending.get().id: body for sending, body in zip(sends, bodies)}
(large,) = mq.peek(BOX)
print(mq.open_body(large.message).read() == ids.pop(large.id))

stop = threading.Event()
def handle(m):
    assert ids[m.id] == m.body
    del ids[m.id]
    if not ids:
        stop.set()
mq.work(replies, handle, concurrency=4, stop=stop)
mq.close()
print("done")
"""


@pytest.mark.parametrize("sidecar", ["child", "tls"])
def test_greenlets_share_a_client(programs, remote, sidecar):
    programs.write(f"OPTIONS = {remote if sidecar == 'tls' else {}}\n{GEVENT}")
    program = programs.run("-c", "import gevent.monkey; gevent.monkey.patch_all(); exec(open('app.py').read())")
    assert [program.read() for _ in range(4)] == ["interrupted", "woken", "True", "done"]
    assert program.wait(PATIENCE) == 0


UVLOOP = """
import sealmq.aio, uvloop
async def main():
    async with sealmq.aio.connect(**OPTIONS) as mq:
        await mq.ensure_mailbox(BOX, opens="large")
        await mq.send(BOX, iter([b"x" * 3_000_000]))
        stop = asyncio.Event()
        async def handle(m):
            print(sum([len(chunk) async for chunk in mq.open_body(m)]))
            stop.set()
        await mq.work(BOX, handle, stop=stop)
uvloop.run(main())
"""


@pytest.mark.parametrize("sidecar", ["child", "tls"])
def test_uvloop_runs_the_client(programs, remote, sidecar):
    program = programs.start(f"OPTIONS = {remote if sidecar == 'tls' else {}}\n{UVLOOP}")
    assert (program.read(), program.wait(PATIENCE)) == ("3000000", 0)
