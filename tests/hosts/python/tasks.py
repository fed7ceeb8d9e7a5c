import os

import sales
from box_office import BoxOffice
from celery import Celery, signals

for directory in ("queue", "results"):
    os.makedirs(directory, exist_ok=True)
app = Celery("tasks", broker="filesystem://", backend=f"file://{os.path.abspath('results')}")
app.conf.broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05}
app.conf.worker_proc_alive_timeout = 600
app.conf.worker_prefetch_multiplier = 0
office = None


@signals.worker_process_init.connect
def start(**_):
    global office
    office = BoxOffice("tickets.db")


@signals.worker_process_shutdown.connect
def stop(**_):
    office.close()


@app.task
def sell(seat, customer):
    return sales.sell(office, seat, customer)


def race(seats):
    results = [sell.delay(seat, customer + seat) for seat in seats for customer in ("ada", "bob")]
    assert sum(result.get(interval=0.05) for result in results) == len(seats)
