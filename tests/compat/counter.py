"""An application of the Python client that appends a number, waits for it in a subscription, prints it, and goes on.

usage: counter.py URL STREAM
"""

import sys
import time

import annal

url, stream = sys.argv[1:]
store = annal.connect(url)
number = 1
store.append(annal.new(stream, "Counted", {"number": number}), expect="no_stream")
for batch in store.follow(annal.query(streams=[stream]), after=0):
    for event in batch:
        if (event.version, event.data) != (number, {"number": number}):
            sys.exit(f"expected number {number}, but got {event}")
        print(number, flush=True)
        time.sleep(0.05)
        store.append(annal.new(stream, "Counted", {"number": number + 1}), expect=number)
        number += 1
