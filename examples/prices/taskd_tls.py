"""TLS 1.3 with a certificate authority that is trusted by the hash of its public key."""
import hashlib
import socket
import ssl
import threading

PROTOCOL = "taskd/1"
CLUSTER = "cluster.taskd.invalid"  # who asks for this name gets the certificate of the cluster's authority


def context():
    """Returns a context that doesn't trust any authority yet."""
    own = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    own.minimum_version = ssl.TLSVersion.TLSv1_3
    own.set_alpn_protocols([PROTOCOL])
    return own


authorities = {}  # the hash of an authority's key: a context that trusts only this authority


def trust_names(file):
    """A context that checks the host name. It trusts the authorities in a PEM file, or without one, the system's."""
    named = context()
    if file:
        named.load_verify_locations(file)
    else:
        named.load_default_certs()
    return named


def trust_cluster(host, port, key_hash, timeout_s):
    """
    Returns a context that trusts only the authority whose public key has this SHA-256 hash, in hexadecimal. The first
    call for a hash gets the authority's certificate over a connection of its own, on which nothing else is sent.
    """
    if key_hash not in authorities:
        asking = context()
        asking.check_hostname = False
        asking.verify_mode = ssl.CERT_NONE
        with socket.create_connection((host, port), timeout=timeout_s) as plain:
            with asking.wrap_socket(plain, server_hostname=CLUSTER) as tls:
                chain = tls.get_unverified_chain()
        known = [each for each in chain if hashlib.sha256(public_key(each)).hexdigest() == key_hash]
        if not known:
            raise ssl.SSLCertVerificationError(1, f"{host}:{port} belongs to another cluster than the connection string")
        trusting = context()
        trusting.check_hostname = False  # this authority signs only servers of its cluster
        trusting.load_verify_locations(cadata=known[0])
        authorities[key_hash] = trusting
    return authorities[key_hash]


def public_key(certificate):
    """Returns the SubjectPublicKeyInfo of a certificate. Both are DER."""
    at = element(certificate, element(certificate, 0)[0])[0]  # the first field of the TBSCertificate
    for _ in range(6):  # skips version, serial number, algorithm, issuer, validity and subject
        at = element(certificate, at)[1]
    return certificate[at : element(certificate, at)[1]]


def element(data, at):
    """Returns the start and the end of the contents of the DER element at `at`."""
    length, start = data[at + 1], at + 2
    if length > 0x7F:
        start += length & 0x7F
        length = int.from_bytes(data[at + 2 : start], "big")
    return start, start + length


class TlsSocket:
    """TLS over a socket. Unlike `ssl.SSLSocket`, one thread may read while others write."""

    def __init__(self, plain, trusting, host):
        self._socket = plain
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = trusting.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._tls_lock = threading.Lock()  # hold it while you use `_tls`
        self._send_lock = threading.Lock()  # keeps the sent bytes in order
        self._receive(self._tls.do_handshake)
        self._flush()

    def sendall(self, data):
        self._flush(lambda: self._tls.write(data))

    def recv(self, count):
        return self._receive(lambda: self._tls.read(count)) or b""

    def settimeout(self, timeout_s):
        self._socket.settimeout(timeout_s)

    def shutdown(self, how):
        try:
            self._flush(self._tls.unwrap)  # sends close_notify before the FIN
        except ssl.SSLWantReadError:
            self._flush()
        self._socket.shutdown(how)

    def close(self):
        self._socket.close()

    def _flush(self, write=lambda: None):
        with self._send_lock:
            with self._tls_lock:
                write()
                data = self._outgoing.read()
            self._socket.sendall(data)

    def _receive(self, read):
        while True:
            try:
                with self._tls_lock:
                    return read()
            except ssl.SSLWantReadError:
                if self._outgoing.pending:
                    self._flush()
            except ssl.SSLZeroReturnError:
                return b""
            data = self._socket.recv(65536)
            with self._tls_lock:
                self._incoming.write(data) if data else self._incoming.write_eof()
