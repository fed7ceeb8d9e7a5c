import atexit
import os

import sales
import worker_header
from box_office import BoxOffice
from flask import Flask

import annal

app = Flask(__name__)
worker_header.add_to(app)
office = BoxOffice("tickets.db")
atexit.register(office.close)
if os.environ.get("INHERITED"):  # the workers inherit a model that has finished starting
    office.store.checkpoint_wait("tickets", office.store.append(annal.new("Server-1", "Started")).position)


@app.post("/<customer>/<seat>")
def sell(customer, seat):
    return "", 201 if sales.sell(office, seat, customer) else 409


@app.get("/health")
def health():
    return "", 200 if sales.is_healthy(office) else 503


@app.get("/events")
def events():
    return (f": {batch.position}\n\n" for batch in office.store.follow("Quiet-1", heartbeat=0.1))
