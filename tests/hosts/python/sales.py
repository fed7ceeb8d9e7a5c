def sell(office, seat, customer):
    """Sells a seat, waits for its bill, and notes the sale. Returns whether the customer got the seat."""
    sold = office.sell(seat, customer)
    if sold:
        assert seat in office.seats_of(customer)
        office.store.checkpoint_wait("billing", sold.position)
        with open("sold.txt", "a") as file:
            file.write(f"{seat} {customer}\n")
    return bool(sold)


def is_healthy(office):
    return all(status.running for status in office.store.consumer_status().values())
