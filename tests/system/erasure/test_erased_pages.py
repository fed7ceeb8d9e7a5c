"""A page that an erasure has overtaken reaches its subscriber without the erased data."""

from concurrent.futures import ThreadPoolExecutor

from annal_rpc import DATA, POSITION, event
from case import SharedCase


class OvertakenPageTest(SharedCase):
    nodes = 1

    def test_no_event_has_both_the_erasure_flag_and_its_data(self) -> None:
        stream, eraser, reader = self.new_stream(), self.connect(), self.connect()
        stored = self.append(eraser, stream, events=[event(data=bytes(2000)) for _ in range(300)])[0]
        positions = range(stored["first_position"], stored["position"] + 1)

        def replay() -> set[int]:
            subscription, flagged = reader.subscribe(query=[{"streams": [stream]}], marks=True), set[int]()
            method, params = subscription.next()
            while method != "caught_up":
                if method == "events":
                    marks = set(params[3] if len(params) > 3 else ())
                    self.assertEqual({one[POSITION] for one in params[1] if not one[DATA]} & marks, marks)
                    flagged |= marks
                method, params = subscription.next()
            reader.call("unsubscribe", {"subscription": params[0]})
            return flagged

        with ThreadPoolExecutor(1) as pool:
            erasing = pool.submit(lambda: [eraser.call("erase", {"positions": [one]}) for one in positions])
            while not erasing.done():
                replay()
            erasing.result()
        self.assertEqual(replay(), set(positions))
