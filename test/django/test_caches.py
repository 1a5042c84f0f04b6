"""Tests that jobs share no cache client, and that they reuse them."""

import collections
import os
import pwd
import shutil
import tempfile

import pymemcache
import pytest
import redis
from helpers import eventually

JOBS, CONCURRENCY = 400, 8
COMMANDS = ["work", "work --asyncio asgiref", "work --asyncio to_thread", "sealmq_worker shop.counts --concurrency 8"]


@pytest.fixture
def sockets():
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # The path of a socket must be short.
        yield f"{directory}/memcached", f"{directory}/redis"


@pytest.mark.parametrize("command", COMMANDS)
def test_each_job_gets_its_own_answers_on_a_lasting_connection(project, mq, sockets, command):
    memcached_path, redis_path = sockets
    programs = [shutil.which(name) for name in ("memcached", "redis-server")]
    assert all(programs), "this test needs memcached and redis-server"
    project.start(f"{programs[0]} -s {memcached_path} -u {pwd.getpwuid(os.getuid()).pw_name}")
    project.start(f"{programs[1]} --port 0 --unixsocket {redis_path} --save ''")
    eventually(lambda: all(map(os.path.exists, sockets)))
    backends = "django.core.cache.backends"
    caches = {
        "default": {"BACKEND": f"{backends}.memcached.PyMemcacheCache", "LOCATION": f"unix:{memcached_path}"},
        "redis": {"BACKEND": f"{backends}.redis.RedisCache", "LOCATION": f"unix://{redis_path}"},
    }
    caches["default"]["OPTIONS"] = {"timeout": 10}
    project.install(f"CACHES = {caches!r}\nSEALMQ['HANDLERS'] = {{'shop.counts': 'shop.counters.count'}}")
    mq.ensure_mailbox("shop.counts")
    mq.send_batch("shop.counts", map(str, range(JOBS)))
    worker = project.start(f"python manage.py {command}")
    if command.startswith("sealmq_worker"):
        assert worker.read() == "working on shop.counts"
    assert collections.Counter(worker.read() for _ in range(JOBS)) == {"right": JOBS}

    if command.endswith("to_thread"):  # A newer asgiref hides the job's clients from such a thread.
        return
    connections = (
        pymemcache.Client(memcached_path).stats()[b"total_connections"],
        redis.Redis(unix_socket_path=redis_path).info()["total_connections_received"],
    )
    assert max(connections) <= CONCURRENCY + 2  # The test has one, and memcached counts its listener.
