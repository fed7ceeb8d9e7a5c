"""Encryption as bytes in and bytes out, and whose certificate a node must show. Whoever has the sockets moves them."""

import hashlib
import re
import ssl
from functools import cached_property

CLOSED = "the node closed the connection"
FINGERPRINT = "sha256:"
NODES_ALONE = "this is the peer port, which is only for cluster nodes: use the client-listen port"
CLUSTER = "annal.cluster"  # the name in the certificate of each cluster
CLUSTER_NAMED = b"\x82\x0d" + CLUSTER.encode()  # as a certificate has it
CERTIFICATE = re.compile("-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


def _fingerprints(ca: str) -> frozenset[str]:
    found = []
    for one in ca.split(","):
        digits = one[len(FINGERPRINT) :].replace(":", "").lower()
        if not one.startswith(FINGERPRINT) or not re.fullmatch("[0-9a-f]{64}", digits):
            raise ValueError(
                f"invalid option ca={ca}: expected sha256: and 64 hexadecimal digits, "
                "as printed by annald --print-connection"
            )
        found.append(digits)
    return frozenset(found)


def _clusters_in(path: str) -> frozenset[str]:
    """Of certificates that clusters have made for themselves."""
    try:
        with open(path, encoding="ascii", errors="replace") as file:
            certificates = [ssl.PEM_cert_to_DER_cert(text) for text in CERTIFICATE.findall(file.read())]
    except OSError as error:
        raise ValueError(
            f"cannot read {path}: {error.strerror}; the 'ca' option must name a file or start with {FINGERPRINT}"
        ) from error
    if not certificates:
        raise ValueError(f"invalid option ca={path}: the file contains no certificate")
    return frozenset(hashlib.sha256(one).hexdigest() for one in certificates if CLUSTER_NAMED in one)


class Trust:
    """
    `ca` is sha256:HEX[,sha256:HEX], the certificates of a cluster; or a file of certificates (PEM): the cluster's, or
    of who signs those of its nodes, in which the name of the host must be then. Without it: who this machine trusts.
    """

    def __init__(self, ca: str = "") -> None:
        self.ca = ca
        self.known = _fingerprints(ca) if ca.startswith(FINGERPRINT) else _clusters_in(ca) if ca else frozenset()

    @cached_property
    def context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if self.known else self._load_authorities()
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        if self.known:  # Secure compares the certificate itself, before anything is sent
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context

    def _load_authorities(self) -> ssl.SSLContext:
        try:
            context = ssl.create_default_context(cafile=self.ca or None)
        except OSError as error:
            raise ValueError(f"cannot load the certificates in {self.ca}: {error}") from None
        # Verify as the other clients do: a private CA often lacks keyUsage.
        context.verify_flags &= ~(ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN)
        return context

    def connect(self, host: str) -> Secure:
        return Secure(self, host)


class Untrusted(OSError):
    """The node's certificate is refused."""


class Secure:
    """One connection. What is sent before the node is known waits for that."""

    def __init__(self, trust: Trust, host: str) -> None:
        self.out = bytearray()  # for the socket
        self._trust = trust
        self._open = False
        self._waiting = bytearray()
        self._from_node, self._to_node = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = trust.context.wrap_bio(
            self._from_node, self._to_node, server_hostname=CLUSTER if trust.known else host
        )
        self._shake_hands()

    def _shake_hands(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return
        finally:
            self.out += self._to_node.read()
        if self._trust.known:
            shown = hashlib.sha256(self._tls.getpeercert(binary_form=True) or b"").hexdigest()
            if shown not in self._trust.known:
                raise Untrusted(
                    f"the node's certificate ({FINGERPRINT}{shown}) is not that of this cluster; "
                    "compare it with the output of annald --print-connection on that node"
                )
        self._open = True
        self.send(b"")

    def send(self, data: bytes | bytearray) -> None:
        self._waiting += data
        if self._open and self._waiting:
            self._tls.write(self._waiting)
            self._waiting.clear()
            self.out += self._to_node.read()

    def receive(self, data: bytes) -> bytes:
        """What the node says by that; Untrusted, or another OSError when it has ended the connection."""
        self._from_node.write(data)
        try:
            if not self._open:
                self._shake_hands()
            return self._read() if self._open else b""
        except ssl.SSLCertVerificationError as error:
            raise Untrusted(_sentence(error)) from error
        except ssl.SSLError as error:
            if error.reason == "WRONG_VERSION_NUMBER":
                raise OSError("the remote side does not use TLS; start the URL with annal://") from error
            if "CERTIFICATE_REQUIRED" in str(error.reason):
                raise OSError(NODES_ALONE) from error
            raise OSError(f"cannot establish an encrypted connection: {error.reason or error}") from error

    def _read(self) -> bytes:
        said: list[bytes] = []
        while True:
            try:
                part = self._tls.read(256 << 10)
            except ssl.SSLWantReadError:
                break
            if not part:
                if not said:
                    raise OSError(CLOSED)
                break
            said.append(part)
        self.out += self._to_node.read()
        return b"".join(said)


def _sentence(error: ssl.SSLCertVerificationError) -> str:
    problem = str(getattr(error, "verify_message", error))
    if "expired" in problem or "not yet valid" in problem:
        return f"the node's certificate is not valid now ({problem}); renew it, or correct this machine's clock"
    if "mismatch" in problem or "not valid for" in problem:
        return f"the node's certificate is for another name: {problem}"
    return (
        f"the node's certificate is not signed by a trusted authority ({problem}); if you trust the issuer, "
        "name it by ca=FILE, or use the URL from annald --print-connection"
    )
