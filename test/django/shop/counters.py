"""The handler of test_caches.py. Each customer has a counter in every cache, whose value tells whose it is."""

import sealmq
from django.core.cache import caches


def count(message: sealmq.Contents) -> None:
    customer = int(message.text())
    try:
        values = []
        for cache in caches.all():
            cache.set(f"counter-{customer}", customer * 1000)
            values.append(cache.incr(f"counter-{customer}"))
        verdict = "right" if set(values) == {customer * 1000 + 1} else "wrong"
    except Exception as error:
        verdict = type(error).__name__
    print(f"{verdict}\n", end="")
