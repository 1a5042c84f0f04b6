"""What the clients write to a connection, and what they make of answers that no sidecar gives."""

import asyncio
import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import PATIENCE, TOKEN, eventually, serving

import sealmq
import sealmq.aio
from sealmq import _calls, _endpoint, _http, _jobs, _options

OK = b"HTTP/1.1 200 OK\r\n"
READY = OK + b"Content-Length: 2\r\n\r\n{}"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n"
BREAKS = ["\r\n", "\n", "\r", "\0"]


def read_head(connection):
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        if not (byte := connection.recv(1)):
            raise ConnectionError
        head += byte
    return head


@contextlib.contextmanager
def answering(connect, *parts, **options):
    """Yield a client whose server answers each request with some parts and closes, and the heads of the requests."""
    heads = []

    def serve(connection):
        heads.append(read_head(connection))
        for part in itertools.chain(*parts):
            connection.sendall(part)

    with serving(serve) as url, connect(url=url, token=TOKEN, **options) as mq:
        yield mq, heads


def list_calls_with(text):
    """Return a call for each argument that reaches a header or the request line, with the text in it."""
    options = [{name: text} for name in _options.SendOptions.__annotations__ if name not in ("step", "headers")]
    options += [{"step": (text, "a")}, {"step": ("a", text)}, {"headers": {text: "a"}}, {"headers": {"a": text}}]
    options += [{"correlation": text.encode()}, {"timeout": text}]
    calls = [("send", ["box", b""], given) for given in options]
    calls += [("publish", ["a.>", b""], given) for given in ({"owners": [text]}, {"require_all": text})]
    calls += [(name, [text, b""], {}) for name in ("send", "publish")]
    calls += [("request", [text, b""], {"reply_to": "a"}), ("request", ["box", b""], {"reply_to": text})]
    calls += [("send_batch", [text, [b""]], {}), ("send_batch", ["box", [b""]], {"owner": text})]
    names = ["show_mailbox", "ensure_mailbox", "delete_mailbox", "purge_mailbox", "mailboxes", "peek", "replay"]
    calls += [(name, [text], {}) for name in [*names, "receive", "dead_letters", "retry_all_now"]]
    calls += [(name, [text, [1]], {}) for name in ("requeue", "discard_dead", "retry_now", "delete_messages")]
    calls += [("receive", ["box"], {name: text}) for name in _options.ReceiveOptions.__annotations__]
    calls += [("work", ["box", print], {name: text}) for name in _options.ReceiveOptions.__annotations__]
    calls += [("work", [text, print], {}), ("peek", ["box"], {"states": [text]}), ("replay", ["box"], {"start": text})]
    return calls


@pytest.mark.parametrize("line_break", BREAKS)
def test_a_line_break_in_an_argument_is_refused_or_escaped(connect, line_break):
    with answering(connect, [b"HTTP/1.1 400 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"]) as (mq, heads):
        for name, arguments, options in list_calls_with(f"a{line_break}Injected: secret"):
            with pytest.raises((sealmq.SealMQError, TypeError)) as caught:
                list(getattr(mq, name)(*arguments, **options))
            assert "secret" not in str(caught.value)
    assert len(heads) > 20
    assert [head for head in heads if b"Injected: " in head] == []


@pytest.mark.parametrize("line_break", BREAKS)
def test_a_line_break_in_a_value_of_the_sidecar_or_of_a_tracer_is_refused(line_break):
    text = f"a{line_break}Injected: secret"
    endpoint = _endpoint.Endpoint(TOKEN, 1)
    calls = [_jobs.finish_jobs(text, []), _jobs.send_heartbeat(text), _jobs.stop_worker(text)]
    for document in ({"body_url": f"/{text}"}, {"body_url": "/a b"}, {"mailbox": "box", "seq": text}):
        calls.append(_calls.download(type("Contents", (), {"_document": document})))
    calls += [_calls.Call("POST", "/", print, {name: text}) for name in ("traceparent", "tracestate")]
    for call in calls:
        with pytest.raises(sealmq.InvalidRequestError) as caught:
            _http.Request(endpoint, call, None)
        assert "secret" not in str(caught.value)
    assert b"Injected: " not in _http.Request(endpoint, _calls.reply(text, b"", None, {}), None).start


@pytest.mark.parametrize("line_break", BREAKS)
def test_a_line_break_in_the_token_or_the_url_reaches_no_header(line_break):
    text = f"a{line_break}Injected"
    for options in ({"url": "http://127.0.0.1:1", "token": text}, {"url": f"https://{text}.invalid", "token": "a"}):
        with contextlib.suppress(sealmq.ConfigError):
            head = _http.Request(_endpoint.choose_endpoint(None, options), _calls.check_ready(), None).start
            assert f"{line_break}injected".encode() not in head.lower()


@pytest.mark.parametrize(
    ("url", "parts"),
    [
        ("http://[::1]:7480/", ("::1", 7480, "[::1]:7480", None)),
        ("http://localhost", ("localhost", 80, "localhost", None)),
        ("https://Bücher.invalid.", ("xn--bcher-kva.invalid.", 443, "xn--bcher-kva.invalid", "xn--bcher-kva.invalid")),
    ],
)
def test_a_url_gives_the_address_and_the_names(url, parts):
    assert _endpoint.choose_endpoint(None, {"url": url, "token": TOKEN}).address == _endpoint.Address(*parts)


@pytest.mark.parametrize("answer", [READY, CHUNKED, b"HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\n" + READY])
def test_an_answer_can_arrive_in_any_parts(answer):
    for size in range(1, len(answer) + 1):
        parsed = _http.Answer()
        for start in range(0, len(answer), size):
            assert not parsed.is_complete
            parsed.feed(answer[start : start + size])
        assert (parsed.status, parsed.take_body(), parsed.is_complete) == (200, b"{}", True)


BAD_ANSWERS = {
    "nothing": [],
    "no HTTP": [[b"SSH-2.0\r\n\r\n"]],
    "an upgrade": [[b"HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: a\r\n\r\n"]],
    "a cut head": [[OK]],
    "a cut body": [[READY[:-1]]],
    "no last chunk": [[CHUNKED[:-5]]],
    "two lengths": [[OK + b"Content-Length: 2\r\nContent-Length: 3\r\n\r\n{}"]],
    "two answers": [[READY + READY]],
    "an endless header": [[OK + b"A: "], itertools.repeat(b"a" * 4096)],
    "endless headers": [[OK], itertools.repeat(b"A: a\r\n" * 512)],
    "endless interim answers": [itertools.repeat(b"HTTP/1.1 100 Continue\r\n\r\n" * 128)],
    "endless empty lines": [itertools.repeat(b"\r\n" * 2048)],
}


@pytest.mark.parametrize("parts", BAD_ANSWERS.values(), ids=BAD_ANSWERS)
def test_a_bad_answer_leaves_the_outcome_unknown(connect, parts):
    with answering(connect, *parts) as (mq, heads), pytest.raises(sealmq.UnavailableError) as caught:
        mq.send("box", b"")
    assert (caught.value.code, caught.value.outcome, len(heads)) == ("unreachable", "unknown", 1)


def test_a_document_may_end_with_the_connection_but_a_large_body_may_not(connect):
    large = type("Contents", (), {"is_large": True, "_document": {"body_url": "/body"}})
    with answering(connect, [OK + b"\r\n{}"]) as (mq, _):
        assert mq.is_ready()
        with pytest.raises(sealmq.UnavailableError):
            mq.open_body(large).read()


def test_options_that_exceed_the_head_of_a_request_are_invalid(shop, box):
    with pytest.raises(sealmq.InvalidRequestError, match="too large"):
        shop.send(box, b"", order_key="a" * 50_000)


@pytest.mark.parametrize(("header", "connections"), [(b"", 1), (b"Connection: close\r\n", 3)])
def test_a_connection_is_used_again_unless_its_answer_forbids_that(connect, header, connections):
    served = []

    def serve(connection):
        served.append(connection)
        while read_head(connection):
            connection.sendall(READY.replace(OK, OK + header))

    with serving(serve) as url, connect(url=url, token=TOKEN) as mq:
        assert [mq.is_ready() for _ in range(3)] == [True] * 3
    assert len(served) == connections


def test_concurrent_calls_share_no_request(connect):
    all_have_arrived = threading.Barrier(8, timeout=PATIENCE)

    def serve(connection):
        while head := read_head(connection):
            all_have_arrived.wait()
            document = b'{"items":[],"next":"0","mailbox":"a","messages":%s}' % head.split(b"/")[3]
            connection.recv(65536)
            connection.sendall(OK + b"Content-Length: %d\r\n\r\n%s" % (len(document), document))

    with serving(serve) as url, connect(url=url, token=TOKEN) as mq, ThreadPoolExecutor(8) as pool:
        assert list(pool.map(lambda n: mq.retry_all_now(str(n)), range(32))) == list(range(32))


def test_a_late_answer_reaches_no_other_call(connect):
    served = []

    def serve(connection):
        served.append(connection)
        read_head(connection)
        if len(served) == 1:  # It answers only if the client asks again.
            read_head(connection)
            connection.sendall(b"HTTP/1.1 400 Late\r\nContent-Length: 0\r\n\r\n")
        else:
            connection.sendall(READY)

    with serving(serve) as url, connect(url=url, token=TOKEN) as mq:
        with pytest.raises(sealmq.UnavailableError, match="timeout"):
            mq.send("box", b"", timeout=0.01)
        assert mq.is_ready()


def test_a_refusal_does_not_wait_for_an_async_source(shop_file):
    async def stall():
        yield b"x" * 2_000_000
        await asyncio.Event().wait()

    async def main():
        async with sealmq.aio.connect(shop_file) as mq:
            await asyncio.wait_for(mq.send("billing.missing", stall()), PATIENCE)

    with pytest.raises(sealmq.NotFoundError):
        asyncio.run(main())


def test_closing_an_asyncio_client_ends_its_calls():
    arrived = threading.Event()

    def serve(connection):
        read_head(connection)
        arrived.set()
        connection.recv(1)

    async def main(url):
        async with sealmq.aio.connect(url=url, token=TOKEN) as mq:
            sending = asyncio.ensure_future(mq.send("box", b""))
            await asyncio.to_thread(arrived.wait, PATIENCE)
        await sending

    with serving(serve) as url, pytest.raises(sealmq.SealMQError) as caught:
        asyncio.run(main(url))
    assert (caught.value.code, caught.value.outcome) == ("closed", "unknown")


def test_asyncio_closes_a_connection_when_it_expires_or_its_loop_ends(monkeypatch):
    ended = []

    def serve(connection):
        read_head(connection)
        connection.sendall(READY)
        ended.append(connection.recv(1))

    async def stay_idle(mq):
        assert await mq.is_ready()
        await asyncio.to_thread(eventually, lambda: len(ended) == 2)

    with serving(serve) as url:
        mq = sealmq.aio.connect(url=url, token=TOKEN)
        assert asyncio.run(mq.is_ready())
        eventually(lambda: ended)
        monkeypatch.setattr(_endpoint, "_REUSE_WITHIN", 0.05)
        asyncio.run(stay_idle(mq))
