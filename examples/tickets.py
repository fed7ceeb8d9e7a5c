#!/usr/bin/env python3
"""A box office: an e-mail is used once, no seat is sold twice, each ticket is paid once. Wants a store in ANNAL_URL."""

import threading
import time
from uuid import uuid4

import annal
from annal import new, query

store = annal.connect(
    upcast={"TicketReserved": lambda d: d if "seats" in d else {**d, "seats": [d["seat"]]}}  # once it was one seat
)


def register(email):  # an e-mail is used once
    return store.unique(f"email:{email}", new(f"Customer-{uuid4()}", "CustomerRegistered", {"email": email}))


def buy(show, seats, customer):  # no seat twice, no more than there are
    def decision(events):
        capacity = sum(e.data["capacity"] for e in events if e.type == "ShowAnnounced")
        taken = {seat for e in events if e.type == "TicketReserved" for seat in e.data["seats"]}
        if taken.isdisjoint(seats) and len(taken) + len(seats) <= capacity:
            return new(f"Ticket-{uuid4()}", "TicketReserved", {"seats": seats, "customer": customer}, [f"show:{show}"])

    return store.decide(query(categories=["Show", "Ticket"], tags=f"show:{show}"), decision)


@store.process("payments", query(categories="Ticket", types="TicketReserved"))  # each ticket, exactly one payment
def payments(e):
    return new(e.stream.replace("Ticket", "Bill"), "PaymentRequested", {"amount": 20 * len(e.data["seats"])}, e.tags)


def main():
    show, email = str(uuid4()), f"{uuid4()}@example.org"
    store.append(new(f"Show-{show}", "ShowAnnounced", {"capacity": 3}, [f"show:{show}"]))
    register(email)
    try:
        register(email)
    except annal.ConditionFailed as error:
        print("registered before:", error.events[0].data["email"] == email)
    print("two seats:", buy(show, ["A1", "A2"], email) is not None)
    print("one of them again:", buy(show, ["A2"], email) is not None)
    print("two more, one is left:", buy(show, ["A3", "A4"], email) is not None)

    running = threading.Thread(target=store.run)
    running.start()
    bills = query(categories="Bill", tags=f"show:{show}")
    while store.count(bills) == 0:
        time.sleep(0.05)
    store.stop()
    running.join()
    print("to pay:", [bill.data["amount"] for bill in store.read(bills)])


if __name__ == "__main__":
    main()
