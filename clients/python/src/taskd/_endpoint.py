"""Parses HTTP strings. Errors never quote a string, because it holds the token."""

import base64
import ipaddress
import os
import re
import ssl
from collections.abc import Sequence
from urllib.parse import SplitResult, quote, unquote, urlsplit

from ._errors import InvalidRequest
from ._version import __version__


class Endpoint:
    """One server, with the token and the authority for it."""

    def __init__(self, parts: SplitResult) -> None:
        self.host = (parts.hostname or "").encode("idna").decode()
        if parts.scheme not in ("http", "https") or not re.fullmatch(r"[\w.:%-]+", self.host) or parts.port == 0:
            raise ValueError
        self.port = parts.port or (80 if parts.scheme == "http" else 443)
        self.address = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"
        authority = base64.b64decode(unquote(parts.fragment.removeprefix("ca=")), validate=True)
        # The system's authorities count too, because the address may be that of a proxy.
        self.tls = ssl.create_default_context() if parts.scheme == "https" else None
        if self.tls and authority:
            self.tls.load_verify_locations(cadata=authority)
        self._prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=") + "/api/v1"
        host = (f"[{self.host}]" if ":" in self.host else self.host) + (f":{parts.port}" if parts.port else "")
        self._headers = f"Host: {host}\r\nUser-Agent: taskd-python/{__version__}\r\n"
        self._headers += "Content-Type: application/json\r\nPrefer: return=representation\r\n"
        if token := unquote(parts.username or "") or os.environ.get("TASKD_TOKEN", "").strip():
            if not self.tls and not _is_loopback(self.host):
                raise InvalidRequest(f"the token would travel to {self.address} in the clear: use https://")
            if not (token.isascii() and token.isprintable()):
                raise InvalidRequest("the token has characters that no token has: copy it again")
            self._headers += f"Authorization: Bearer {token}\r\n"

    def message(self, method: str, path: str, body: bytes, traceparent: str = "") -> bytes:
        """Returns the bytes of a request. `path` must be escaped."""
        length = "" if method == "GET" and not body else f"Content-Length: {len(body)}\r\n"
        trace = traceparent and f"traceparent: {traceparent}\r\n"
        return f"{method} {self._prefix}{path} HTTP/1.1\r\n{self._headers}{trace}{length}\r\n".encode() + body


def endpoints_of(url: str | Sequence[str] | None) -> list[Endpoint]:
    """Commas separate whole strings, or hosts that share the rest of a string."""
    if url is None:
        url = os.environ.get("TASKD_HTTP", "http://127.0.0.1:7401")
    endpoints = []
    try:
        for text in re.split(r",(?=\s*\w+://)", url if isinstance(url, str) else ",".join(url)):
            if not (match := re.fullmatch(r"(\w+://(?:[^/?#,]*@)?)([^/?#@]*)([/?#].*)?", text.strip(), re.DOTALL)):
                raise ValueError
            before, hosts, after = match.groups("")
            endpoints += [Endpoint(urlsplit(before + host.strip() + after)) for host in hosts.split(",")]
    except InvalidRequest:
        raise
    except ValueError, ssl.SSLError:
        raise InvalidRequest(
            "the HTTP string (TASKD_HTTP) is incomplete or not of the form https://TOKEN@HOST:7401#ca=…: "
            'get one from "taskctl tokens add NAME --submit APP --work APP --http"'
        ) from None
    return endpoints


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
