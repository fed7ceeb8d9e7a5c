import importlib
import signal
import sys

import eventlet

eventlet.monkey_patch()
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
app = importlib.import_module("wsgi").app
importlib.import_module("eventlet.wsgi").server(eventlet.listen(("127.0.0.1", int(sys.argv[1]))), app)
