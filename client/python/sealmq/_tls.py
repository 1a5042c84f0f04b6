"""Loads the certificate authorities for a sidecar at an https URL."""

import os
import ssl
from functools import lru_cache


def load_tls_context(ca_file: str | None) -> ssl.SSLContext:
    """Return the context for a new connection. Loading is slow, so it is repeated only when the file has changed."""
    version = None
    if path := ca_file or ssl.get_default_verify_paths().cafile:
        found = os.stat(path)
        version = (found.st_ino, found.st_mtime_ns, found.st_size)
    return _make_context(ca_file, version, os.getpid())  # A fork may have gevent's sockets, as under gunicorn.


@lru_cache(maxsize=16)
def _make_context(ca_file: str | None, version: object, pid: int) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=ca_file)
    context.set_alpn_protocols(["http/1.1"])
    return context
