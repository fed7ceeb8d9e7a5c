import importlib
import signal
import sys

import eventlet

eventlet.monkey_patch()
# The handler runs in whichever greenlet is current. An exception in a consumer's would not end the server.
signals = []
signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
app = importlib.import_module("wsgi").app
eventlet.spawn(importlib.import_module("eventlet.wsgi").server, eventlet.listen(("127.0.0.1", int(sys.argv[1]))), app)
while not signals:
    eventlet.sleep(0.05)
