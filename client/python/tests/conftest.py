"""The tests share one cluster. Most run with both clients."""

import itertools
import os

import pytest
from helpers import Blocking, Programs

import sealmq
import sealmq.aio
from sealmq.testing import Cluster

numbers = itertools.count()


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for name in list(os.environ):
        if name.startswith("SEALMQ_") and name != "SEALMQ_PROGRAM":
            monkeypatch.delenv(name)


@pytest.fixture(scope="session")
def cluster():
    with Cluster() as started:
        yield started


@pytest.fixture(scope="session")
def billing_file(cluster):
    return cluster.add_service("billing", owns=["billing.>", "events.*.billing"], sends=["shop.>", "billing.>"])


@pytest.fixture(scope="session")
def shop_file(cluster):
    return cluster.add_service("shop", owns=["shop.>", "events.*.shop"], sends=["billing.>", "events.>"])


@pytest.fixture(scope="session", params=["blocking", "asyncio"])
def connect(request):
    """Connects with one of the two clients. The asyncio client is behind a blocking facade."""
    if request.param == "blocking":
        return sealmq.connect
    return lambda *args, **options: Blocking(sealmq.aio.connect(*args, **options))


@pytest.fixture(scope="session")
def billing(connect, billing_file):
    with connect(billing_file) as mq:
        yield mq


@pytest.fixture(scope="session")
def shop(connect, shop_file):
    with connect(shop_file) as mq:
        yield mq


@pytest.fixture(scope="session")
def owner(billing_file):
    """A blocking client of billing, for the tests whose subject is another process."""
    with sealmq.connect(billing_file) as mq:
        yield mq


@pytest.fixture
def box(owner):
    """A new mailbox of billing, with short delays."""
    return owner.ensure_mailbox(f"billing.box{next(numbers)}", backoff=0.1, backoff_max=0.1).name


@pytest.fixture
def programs(billing_file, box, tmp_path):
    """Starts Python programs as billing, with the mailbox in BOX. Afterwards, nothing of them may be left."""
    started = Programs(tmp_path, {"SEALMQ_CREDENTIALS": billing_file.read_text(), "BOX": box})
    try:
        yield started
        started.check_nothing_is_left()
    finally:
        started.kill()
