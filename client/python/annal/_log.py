"""The client's log. Event types, stream names and the messages of errors are users' text, so the log escapes whatever
could start another line or control a terminal."""

import logging
import re
import traceback

# Control characters, and those that are invisible or change the direction of text. The CLI escapes the same ones.
HIDDEN = re.compile(r"[\x00-\x1f\x7f-\x9f\xad\u200b\u200e\u200f\u2028-\u202e\u2060\u2066-\u2069\ufeff]")


def visible(text: str) -> str:
    return HIDDEN.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def _format_traceback(error: BaseException) -> str:
    """Indent all lines, and keep each exception's message on one line."""
    lines = []
    for part in traceback.format_exception(type(error), error, error.__traceback__):
        is_message = not part.startswith((" ", "\n"))
        lines += [part.rstrip("\n")] if is_message else part.rstrip("\n").split("\n")
    return "\n".join("  " + visible(line) for line in lines)


def _escape(record: logging.LogRecord) -> bool:
    try:
        message = record.getMessage()
    except Exception:  # the repr() of a handler's error can fail, which must not stop its consumer
        message, record.args = str(record.msg), ()
    if HIDDEN.search(message):
        record.msg, record.args = visible(message), ()
    if record.exc_info and record.exc_info[1] is not None:
        record.exc_text = _format_traceback(record.exc_info[1])  # formatters prefer this text to exc_info
    return True


log = logging.getLogger("annal")
log.addFilter(_escape)
