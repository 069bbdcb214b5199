"""
Reads the address of taskd. It is `host:port`, or the connection string that a server prints:
`taskd://TOKEN@host:port?ca=sha256:HASH`. Both forms may contain several hosts, separated by commas.
If the servers have certificates of your own, `ca` can also be `system` or the path of a PEM file with authorities.
"""
import re
import socket
import ssl
import urllib.parse

from taskd_tls import CLUSTER, TlsSocket, trust_cluster, trust_names

PORT = 7400
HASH = "sha256:"


class WrongAddress(OSError):
    """The address or the connection string is wrong, so another try can't help. The message says what to change."""


class Address:
    """
    The address of one server. With a token, connections are encrypted. `ca` is `sha256:` and the hash of the public key
    of the cluster's certificate authority, the path of a PEM file with authorities, or empty for those of the system.
    """

    def __init__(self, host, port, token="", ca=""):
        self.host, self.port, self.token, self.ca = host, port, token, ca
        self.cluster = ca  # the same for the other servers of its cluster; its hello may name another authority

    def at(self, host, port):
        """Returns the address of another server of the same cluster."""
        return Address(host, port, self.token, self.cluster)

    def connect(self, timeout_s):
        """Returns a socket, or a TlsSocket if there is a token. Raises OSError, which may be a WrongAddress."""
        try:
            return self._connect(timeout_s)
        except socket.gaierror as error:
            if error.errno != socket.EAI_NONAME:
                raise
            raise WrongAddress(f"there is no host {self.host!r}: check TASKD_SERVER, and --advertise of the servers") from error
        except ssl.SSLCertVerificationError:
            raise
        except (ConnectionResetError, BrokenPipeError, ssl.SSLError) as error:
            if not self.token:
                raise
            what = f"{self.host}:{self.port} does not speak TLS"
            remedy = "if it listens only on loopback, set TASKD_SERVER to host:port, without a token"
            raise WrongAddress(f"{what}: {remedy}") from error

    def _connect(self, timeout_s):
        is_pinned = self.ca.startswith(HASH)
        if is_pinned:
            trusting = trust_cluster(self.host, self.port, self.ca[len(HASH) :], timeout_s)
        elif self.token:
            try:
                trusting = trust_names(self.ca)
            except OSError as error:
                what = f"the authorities in {self.ca!r} can't be read ({error.strerror or error})"
                raise WrongAddress(f"{what}: name a PEM file after ca= in TASKD_SERVER") from error
        plain = socket.create_connection((self.host, self.port), timeout=timeout_s)
        try:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return TlsSocket(plain, trusting, CLUSTER if is_pinned else self.host) if self.token else plain
        except BaseException:
            plain.close()
            raise


def addresses_from(text):
    """Returns the addresses in the value of TASKD_SERVER. Raises ValueError; its message never contains the token."""
    # `docker --env-file` doesn't remove the quotes around a value.
    token, ca, hosts = "", "", re.sub(r"""^(["'])(.*)\1$""", r"\2", text.strip())
    if not hosts.startswith("taskd://") and re.search("[@=/'\"]", hosts):
        raise ValueError(
            "TASKD_SERVER is neither host:port nor a connection string, which begins with taskd://: "
            "copy everything between the quotes in the line that taskd printed"
        )
    if hosts.startswith("taskd://"):
        token, _, rest = hosts[len("taskd://") :].rpartition("@")
        hosts, question, ca = rest.partition("?")
        if not token or question and not re.fullmatch(r"ca=(sha256:[0-9a-f]{64}|system|(?!sha256:).*[./\\].*)", ca):
            raise ValueError("the connection string is incomplete: write taskd://TOKEN@host:port?ca=sha256:HASH")
        ca = ca.removeprefix("ca=").removeprefix("system")
    return [Address(*host_and_port(each), token, ca) for each in hosts.split(",")]


def host_and_port(text):
    """Returns the parts of `host:port`. The default port is 7400."""
    name = urllib.parse.urlsplit(f"//{text.strip()}")  # also splits [::1]:7400
    if not name.hostname:
        raise ValueError(f"no host in {text!r}: write host:port")
    return name.hostname, name.port or PORT
