"""The URL option `token_file`: a token that another program renews."""

import re

TOKEN_BYTES_MAX = 8192


def may_pass(reason: object, was_revoked: bool) -> bool:
    """Return whether the reason for a JWT's rejection is temporary. After a revocation, a missing account is not."""
    return reason in ("unknown_key", "expired", "not_yet_valid") or (reason == "no_account" and not was_revoked)


def read_token(path: str) -> str:
    """Return the file's token, or raise OSError with a message that does not quote the contents."""
    try:
        with open(path, "rb") as file:
            data = file.read(4 * TOKEN_BYTES_MAX)
    except OSError as error:
        raise OSError(f"cannot read the token file {path}: {error.strerror}") from None
    token = data.decode("utf-16" if data.startswith(b"\xff\xfe") else "utf-8-sig", "replace").strip()
    if len(token) > TOKEN_BYTES_MAX or not re.fullmatch("[!-~]+", token):
        raise OSError(f"the token file {path} must contain one token of at most {TOKEN_BYTES_MAX} bytes")
    return token
