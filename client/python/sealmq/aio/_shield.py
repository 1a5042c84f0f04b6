"""Lets a graceful stop finish under anyio."""

import sys
from contextlib import AbstractContextManager, nullcontext


def shield_from_anyio() -> AbstractContextManager[object]:
    """Hold off a cancelled scope of anyio, which repeats its cancellation at every await. asyncio's own still works."""
    scope = getattr(sys.modules.get("anyio"), "CancelScope", None)
    shield: AbstractContextManager[object] = scope(shield=True) if scope else nullcontext()
    return shield
