"""The clock of the package's deadlines. Tests of an application may freeze `time.monotonic`, as freezegun does."""

import sys
import time
from collections.abc import Callable
from functools import partial

read_clock: Callable[[], float]
"""Returns the seconds of a monotonic clock."""

if sys.platform == "win32":
    read_clock = partial(time.monotonic)  # freezegun replaces only the names that refer to the function itself.
elif sys.platform == "darwin":
    read_clock = partial(time.clock_gettime, time.CLOCK_UPTIME_RAW)  # It stands still during a sleep, as on Linux.
else:
    read_clock = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
