"""The fixture that pytest finds when the package is installed."""

from collections.abc import Iterator

import pytest

from .testing import Cluster


@pytest.fixture
def sealmq_cluster() -> Iterator[Cluster]:
    """A new SealMQ cluster of one node. See sealmq.testing.Cluster."""
    with Cluster() as cluster:
        yield cluster
