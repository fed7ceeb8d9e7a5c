"""The address of a cluster: annal[s]://[TOKEN@]HOST:PORT[,HOST:PORT…][?OPTION=VALUE[&…]]"""

import re
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote

from ._secure import Trust

SCHEME = "annal://"
ENCRYPTED = "annals://"
SHAPE = "annal://HOST:PORT[,HOST:PORT...][?OPTION=VALUE[&...]]"
NODE = re.compile(r"(\[[^\[\]\s]+\]|[^\[\]\s:;/@]+):([0-9]{1,5})")
VARIABLE = "ANNAL_URL"
MISSPELT = ("ANNAL_URLS", "ANNAL_URI", "ANNAL_ULR", "ANNAL_UR", "ANNALURL")
WITHHELD = "The text is not shown because it may contain a secret. In a password, write / ? & @ as %2F %3F %26 %40"
OPTIONS = ("timeout_ms", "read_from", "session", "follow", "client", "user", "password", "token", "token_file", "ca")


class Address(NamedTuple):
    nodes: tuple[str, ...]
    timeout: float = 5.0
    """Seconds, of each call."""
    read_from: str = "leader"
    session: bool = True
    """Reads see own writes and never go back."""
    follow: bool = True
    """Also ask nodes that are not in the address but named by the cluster."""
    greeting: tuple[tuple[str, str], ...] = ()
    """client, user, password, token"""
    trust: Trust | None = None
    """Whose certificate a node must show; None: connections are not encrypted."""
    token_file: str = ""


def split_node(text: str) -> tuple[str, int]:
    """ "[::1]:7001" → ("::1", 7001)"""
    found = NODE.fullmatch(text)
    if found is None or not 1 <= int(found[2]) <= 65535:
        raise ValueError(f"invalid address '{text}': expected HOST:PORT with a port from 1 to 65535")
    return found[1].strip("[]"), int(found[2])


def _choice(name: str, value: str, choices: tuple[str, ...]) -> str:
    if value not in choices:
        raise ValueError(f"invalid option {name}={value}: expected {' or '.join(choices)}")
    return value


def _login(text: str) -> list[tuple[str, str]]:
    """TOKEN, or USER:PASSWORD"""
    user, colon, password = text.partition(":")
    if colon:
        return [("user", unquote(user)), ("password", unquote(password))]
    return [("token", unquote(text))] if text else []


def _is_here(host: str) -> bool:
    """A host name can start with "127." too, and resolve to any machine."""
    loopback = re.fullmatch(r"127(\.(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)){1,3}", host, re.ASCII)
    return bool(loopback) or host in ("::1", "localhost")


def exposes_secret(address: Address) -> bool:
    """Return True if a password or token would be sent to another machine without encryption."""
    has_secret = any(value and name in ("password", "token") for name, value in address.greeting)
    has_secret |= bool(address.token_file)
    return has_secret and address.trust is None and not all(_is_here(split_node(node)[0]) for node in address.nodes)


def _without_login(url: str) -> str:
    """Errors end up in logs, so they never show what stands before an @."""
    place = url.partition("?")[0]
    _, at, hosts = place.rpartition("@")
    return f"...{hosts}" if at else place


def _bare(text: str) -> str:
    """Blanks and quotes around a value are no part of it: files of variables hand them on."""
    text = text.strip()
    return text[1:-1].strip() if len(text) > 1 and text[0] == text[-1] and text[0] in "\"'" else text


def of_environment(environment: Mapping[str, str]) -> str | None:
    """What ANNAL_URL says. Whoever has set its name with a mistake means another cluster than that of this machine."""
    url = environment.get(VARIABLE) or None
    for name in environment if not url else ():
        if name != VARIABLE and name.upper() in (VARIABLE, *MISSPELT):
            raise ValueError(f"unknown environment variable {name}: did you mean {VARIABLE}?")
    return url


def _secret_in_doubt(url: str) -> bool:
    """Returns True if an unescaped character may have moved part of a secret into another part of the URL."""
    place, _, options = url.partition("?")
    if "@" in options or re.search(r"(^|&)(password|token)=.*&", options, re.DOTALL):
        return True
    options = re.sub(r"(^|&)token_file=[^&=]*(?=&|$)", "", options)
    # A mistyped separator puts the secret into an address or another option.
    if re.search(r"(password|token)=", place) or re.search(r"[^&](password|token)|(password|token)(?!=)", options):
        return True
    if "@" in place or not place.lower().startswith(ENCRYPTED):
        return False
    # Without an @, the text may be credentials whose host is missing.
    return not all(NODE.fullmatch(node.strip()) for node in place[len(ENCRYPTED) :].rstrip("/").split(","))


def parse(url: str) -> Address:
    """Parses a cluster URL. Raises ValueError, whose message never contains a password or token."""
    if not isinstance(url, str):
        raise TypeError(f"the cluster URL must be a string of the form {SHAPE}")
    url = _bare(url)
    if re.search("[\ud800-\udc7f\udd00-\udfff]", url):
        raise ValueError("the cluster URL is not valid Unicode")
    try:
        return _parse(url)
    except ValueError:
        if not _secret_in_doubt(url):
            raise
    # Raised outside of the handler, so that the original error is not attached as context.
    raise ValueError(f"the URL is invalid: expected {SHAPE}. {WITHHELD}")


def _parse(url: str) -> Address:
    encrypted = url.lower().startswith(ENCRYPTED)
    if not encrypted and not url.lower().startswith(SCHEME):
        raise ValueError(f"'{_without_login(url)}' is not a cluster URL: expected {SHAPE}, or {ENCRYPTED} for TLS")
    hosts, _, options = url[len(ENCRYPTED if encrypted else SCHEME) :].partition("?")
    login, _, hosts = hosts.rpartition("@")
    nodes = [node.strip() for node in hosts.rstrip("/").split(",")]
    for node in nodes:
        host, _ = split_node(node)
        if (
            login and not encrypted and not _is_here(host)
        ):  # one forgotten letter must not send a secret for all to read
            raise ValueError(f"credentials require an encrypted connection; start the URL with {ENCRYPTED}")
    address = Address(tuple(dict.fromkeys(nodes)))
    greeting = _login(login)
    ca = ""
    for name, value in parse_qsl(options, keep_blank_values=True, strict_parsing=bool(options)):
        if name == "timeout_ms":
            if not value.isdecimal() or not 1 <= int(value) <= 3_600_000:
                raise ValueError(
                    f"invalid option timeout_ms={value}: expected a number of milliseconds from 1 to 3600000"
                )
            address = address._replace(timeout=int(value) / 1000)
        elif name == "read_from":
            address = address._replace(read_from=_choice(name, value, ("leader", "follower", "any")))
        elif name == "session":
            address = address._replace(session=_choice(name, value, ("on", "off")) == "on")
        elif name == "follow":
            address = address._replace(follow=_choice(name, value, ("on", "off")) == "on")
        elif name == "ca":
            ca = value
        elif name == "token_file":
            if not value or value.startswith("eyJ") or "\0" in value:  # errors show the path, so it must not be a JWT
                raise ValueError("token_file must be the path of a file that contains the token")
            address = address._replace(token_file=value)
        elif name in OPTIONS:
            greeting.append((name, value))
        else:
            raise ValueError(f"unknown option '{name}': the options are {', '.join(OPTIONS)}")
    if ca and not encrypted:
        raise ValueError(f"the 'ca' option requires an encrypted connection; start the URL with {ENCRYPTED}")
    return _check_credentials(address._replace(greeting=tuple(greeting), trust=Trust(ca) if encrypted else None))


def _check_credentials(address: Address) -> Address:
    if address.token_file and any(value and name != "client" for name, value in address.greeting):
        raise ValueError("token_file cannot be combined with a user, password or token")
    if exposes_secret(address):
        raise ValueError(f"credentials require an encrypted connection; start the URL with {ENCRYPTED}")
    return address
