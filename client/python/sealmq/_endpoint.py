"""Turns the options of `connect` into the sidecar to use, and explains the failures of a connection to it."""

from __future__ import annotations

import ipaddress
import os
import re
import secrets
import ssl
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import SplitResult, urlsplit

from ._calls import Call, add_query
from ._child import Child
from ._errors import SealMQError, UnavailableError, make_closed_error, make_config_error
from ._options import ConnectOptions, check_names, to_seconds
from ._program import find_program
from ._version import __version__

_CREDENTIALS = "SEALMQ_CREDENTIALS"
_CONTEXT = "SEALMQ_CONTEXT"
_PASSPHRASE_FILE = "SEALMQ_PASSPHRASE_FILE"
_URL = "SEALMQ_SIDECAR_URL"
_TOKEN = "SEALMQ_SIDECAR_TOKEN"

REPEAT_AFTER = 0.2
"""The pause before a request is repeated. A sidecar that is dying may accept a connection for a moment."""

_REUSE_CHILD_WITHIN = 2.0
"""For how long an idle connection to the child is used again. After five seconds, it may be closed to make room."""
_REUSE_WITHIN = 15.0
"""The same for a sidecar at a URL. A request must not cross the closing of its connection by the sidecar or a proxy."""

_ANSWER_MARGIN = 1.0
"""How long the sidecar has for its answer after a call's own timeout."""
_DEFAULT_TIMEOUT = 30.0
_MIN_OWN_TIMEOUT, _MAX_OWN_TIMEOUT = 1.0, 600.0
"""Every route that takes a timeout accepts this range."""
_DEFAULT_MEMORY = "1GiB"
"""It is only a limit. The sidecar's own default allows five streams, and a few handlers would take them all."""
_USER_AGENT = f"sealmq-python/{__version__}"
_HOST = re.compile(r"[!-~]+")
_BROKEN = "the connection to the sidecar broke"
_CHILD_OPTIONS = ("credentials", "identity", "memory", "outage_timeout", "program", "runtime_dir")


@dataclass(frozen=True)
class Address:
    """The parts of a sidecar's URL."""

    host: str
    port: int
    authority: str
    """The value of the header Host."""
    tls_name: str | None = None
    """The name that the certificate must have. It is None without TLS."""
    ca_file: str | None = None


@dataclass(frozen=True)
class Endpoint:
    """A sidecar: either a child, or one at a URL."""

    token: str = field(repr=False)
    timeout: float
    child: Child | None = None
    address: Address = Address("sealmq", 80, "sealmq")
    passes_timeout: bool = False
    """Whether sends must name the client's timeout, because the caller has given one that the sidecar does not know."""

    def build_target(self, call: Call[Any]) -> str:
        if not (self.passes_timeout and call.lacks_timeout):
            return call.path
        return add_query(call.path, {"timeout": min(max(self.timeout, _MIN_OWN_TIMEOUT), _MAX_OWN_TIMEOUT)})

    def build_headers(self, call: Call[Any]) -> dict[str, str]:
        host = self.address.authority
        return {"Host": host, "User-Agent": _USER_AGENT, **call.headers, "Authorization": f"Bearer {self.token}"}

    def limit_reuse(self) -> float:
        """Return for how long an idle connection is used again."""
        return _REUSE_CHILD_WITHIN if self.child else _REUSE_WITHIN

    def limit_answer(self, call: Call[Any]) -> float | None:
        """Return how long to wait for a sidecar that is silent.

        The sidecar limits each of its steps by the timeout, and explains the cause better, so this leaves it the time.
        """
        if call.timeout is not None:
            return call.timeout + _ANSWER_MARGIN
        return None if call.wait is None else 2 * self.timeout + 5 + call.wait


def choose_endpoint(path: str | os.PathLike[str] | None, options: ConnectOptions) -> Endpoint:
    check_names(options, ConnectOptions)
    given = options.get("timeout")
    timeout = _DEFAULT_TIMEOUT if given is None else to_seconds("timeout", given)
    if timeout == 0:
        raise make_config_error("timeout must be above zero", "Leave it out for the default of 30 seconds")
    credentials = choose_credentials(path, options.get("credentials"))
    url = options.get("url")
    if url is None and not credentials:
        url = os.environ.get(_URL) or None
    if url is None:
        return _plan_child(credentials, timeout, options)
    if path is not None or any(options.get(name) is not None for name in _CHILD_OPTIONS):
        raise make_config_error(
            "a sidecar at a URL has its own credentials and flags", f"Leave out the path and {_CHILD_OPTIONS}"
        )
    return _check_remote(url, timeout, options)


def choose_credentials(path: str | os.PathLike[str] | None, text: str | None) -> dict[str, str]:
    """Return the variable that gives the child its credentials, or nothing."""
    if path is not None and text is not None:
        raise make_config_error("connect has both a path and credentials", "Pass only one of them")
    if path is None and text is None:
        text = os.environ.get(_CREDENTIALS) or None
        path = None if text else os.environ.get(_CONTEXT) or None
    if text is not None:
        if not text or "\0" in text:  # The program would take an empty variable for none, and use its default.
            raise make_config_error("the credentials are empty or damaged", "Pass the whole text of the file")
        return {_CREDENTIALS: text}
    if path is None:
        return {}
    if "BEGIN SEALMQ" in os.fspath(path):  # An error about the path would show the keys.
        raise make_config_error("the path is the text of a credentials file", "Pass it as credentials=TEXT")
    return {_CONTEXT: os.path.abspath(path)}


def replace_credentials(credentials: dict[str, str]) -> dict[str, str]:
    """Return the environment of this process, for a program that is to use only these credentials."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if name not in (_CREDENTIALS, _CONTEXT) and not name.startswith("SEALMQ_SIDECAR_")
    }
    if environment.get(_PASSPHRASE_FILE):
        environment[_PASSPHRASE_FILE] = os.path.abspath(environment[_PASSPHRASE_FILE])
    return environment | credentials


def _plan_child(credentials: dict[str, str], timeout: float, options: ConnectOptions) -> Endpoint:
    if options.get("token") is not None or options.get("ca_file") is not None:
        raise make_config_error("token and ca_file are only for a sidecar at a URL", "Add url, or leave them out")
    if not credentials:
        raise make_config_error(
            f"there are no credentials: neither ${_CREDENTIALS} nor ${_CONTEXT} is set",
            f"Create a file with: sealmq service add NAME --out FILE. Then put its text into ${_CREDENTIALS}, "
            f"or its path into ${_CONTEXT}",
        )
    command = [find_program(options.get("program")), "--output", "json", "--timeout", f"{timeout:.3f}s"]
    identity = options.get("identity")
    command += [f"--as={identity}", "sidecar"] if identity else ["sidecar"]
    command += [f"--memory={options.get('memory') or _DEFAULT_MEMORY}"]
    seconds = 0.0  # Only the application knows whether its calls should give up before their timeout.
    if (given := options.get("outage_timeout")) is not None:
        seconds = to_seconds("outage_timeout", given)
        if seconds < 0.001:  # Until its first connection, the child counts as cut off too.
            raise make_config_error(
                "outage_timeout must be above zero", "Allow a second or two for the first connection"
            )
    command += [f"--outage-timeout={seconds:.3f}s"]
    token = secrets.token_urlsafe(32)
    parent_dir = options.get("runtime_dir")
    child = Child(command, {**replace_credentials(credentials), _TOKEN: token}, os.fspath(parent_dir or "") or None)
    return Endpoint(token, timeout, child)


def _check_remote(url: str, timeout: float, options: ConnectOptions) -> Endpoint:
    try:
        parts = urlsplit(url)
        is_plain = parts.path in ("", "/") and not (parts.query or parts.username or parts.port == 0)
        is_plain = is_plain and bool(_HOST.fullmatch(_encode_host(parts)))
    except ValueError:
        is_plain = False
    if not is_plain or parts.scheme not in ("http", "https") or not parts.hostname:
        raise make_config_error("the URL of the sidecar is invalid", "Use one such as http://127.0.0.1:7480")
    if parts.scheme == "http" and not _is_loopback(parts.hostname):
        raise make_config_error(
            "messages would cross the network as plaintext", "Use an https URL, or a sidecar on this machine"
        )
    ca_file = options.get("ca_file")
    if ca_file is not None and (parts.scheme != "https" or not os.path.isfile(ca_file)):
        raise make_config_error("ca_file needs an https URL, and must be a file", "Correct it, or leave it out")
    if ca_file is not None:
        _check_authorities(os.fspath(ca_file))
    lines = (options.get("token") or os.environ.get(_TOKEN, "")).removeprefix("\ufeff").split()
    if not lines or not (lines[0].isascii() and lines[0].isprintable()):
        raise make_config_error("the token of the sidecar is missing or damaged", f"Pass token, or set ${_TOKEN}")
    has_timeout = options.get("timeout") is not None
    return Endpoint(lines[0], timeout, None, _make_address(parts, os.fspath(ca_file) if ca_file else None), has_timeout)


def _encode_host(parts: SplitResult) -> str:
    return (parts.hostname or "").encode("idna").decode()


def _make_address(parts: SplitResult, ca_file: str | None) -> Address:
    host = _encode_host(parts)
    name = host.removesuffix(".")  # The dot is only for the resolver.
    authority = (f"[{name}]" if ":" in name else name) + (f":{parts.port}" if parts.port else "")
    if parts.scheme == "http":
        return Address(host, parts.port or 80, authority)
    return Address(host, parts.port or 443, authority, name, ca_file)


def _check_authorities(path: str) -> None:
    """Refuses a file that every connection would fail on. The TLS library reads it, and knows only UTF-8."""
    try:
        ssl.create_default_context(cafile=path)
    except ssl.SSLError:
        raise make_config_error(f"{path} contains no PEM certificate", "If it is UTF-16, save it as UTF-8") from None
    except OSError as error:
        raise make_config_error(f"cannot read {path}: {error.strerror}", "Correct ca_file, or leave it out") from None


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def explain_unreachable(error: OSError) -> SealMQError:
    """Return the error of a request that has not reached the sidecar."""
    cause = error.strerror or str(error) or ("timed out" if isinstance(error, TimeoutError) else "it has hung up")
    return UnavailableError(
        "unreachable", f"cannot connect to the sidecar: {cause}", "Check that it runs, and its URL", retryable=True
    )


def explain_broken(call: Call[Any], error: OSError, is_client_closed: bool = False) -> SealMQError:
    """Return the error of a request that has got no complete answer."""
    if is_client_closed:
        return keep_doubt(call, make_closed_error())
    code, detail = "unreachable", _BROKEN
    if isinstance(error, TimeoutError):
        code, detail = "timeout", "the sidecar has not answered"
    if call.harmless:
        return UnavailableError(code, detail, "Repeat the call", retryable=True)
    hint = "The call may have taken effect, and is safe to repeat"
    if not call.repeatable:
        hint = "The call may have taken effect. To make a send safe to repeat, give it an idempotency_key"
    return UnavailableError(code, detail, hint, "unknown", call.repeatable)


def may_repeat(call: Call[Any], error: SealMQError) -> bool:
    """Report whether to send a request again, because its connection broke."""
    return call.repeatable and error.detail == _BROKEN


def keep_doubt(call: Call[Any], error: SealMQError) -> SealMQError:
    """Return the error of a repetition, after a first attempt that may have taken effect."""
    if not call.harmless:
        error.outcome = "unknown"
    return error
