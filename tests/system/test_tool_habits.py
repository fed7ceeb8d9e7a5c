"""The CLI accepts what users of other tools type, and released spellings keep their meaning."""

from test_tool import USAGE, ToolCase


class DurationTest(ToolCase):
    def test_units_and_bare_numbers_give_the_same_value(self):
        name = self.unique("g")
        for text, ms in (("90000", 90000), ("1m30s", 90000), ("500ms", 500), ("1.5s", 1500), ("1h", 3600000)):
            with self.subTest(text):
                self.good("group", "put", name, "--type", name, "--lease-ms", text, "--retry-ms", text, "-t", "1m")
                group = self.client.call("group_get", {"group": name})
                self.assertEqual((group["lease_ms"], group["retry_ms"]), (ms, ms))

    def test_a_bare_ttl_means_seconds(self):
        for text in ("1800", "30m"):
            name = self.unique()
            self.good("checkpoint", "claim", name, "me", "--ttl", text)
            left_ns = self.client.call("claim_get", {"consumer": name})["expires"] - self.client.call("ping")["time"]
            self.assertIn(left_ns // 10**9, range(1200, 1801))

    def test_an_invalid_duration_is_rejected(self):
        for text in ("", "0", "0s", "5x", "s", "1.5", "1..5s", "0.5ms", "5 s", "1m30", "9" * 40, "9" * 40 + "s", "99w"):
            with self.subTest(text):
                self.bad(USAGE, "--timeout", "ping", "--timeout", text)
        self.bad(USAGE, "--give-up", "import", "-", "--give-up", "1500ms")
        self.bad(USAGE, "--seconds", "bench", "--seconds", "2h")
        self.good("import", "-", "--give-up", "2m", stdin=b'{"stream":"%s","type":"T"}' % self.new_stream().encode())


class AddressTest(ToolCase):
    def test_addresses_need_no_scheme(self):
        addresses = [node.address for node in self.cluster.nodes.values()]
        self.good("count", "--url", addresses[0], url="not a URL")
        self.good("count", url=",".join(addresses) + "?timeout_ms=30000")
        self.assertIn(addresses[-1], self.annal("status", "-u", addresses[0]).out)

    def test_credentials_need_a_scheme_and_are_not_shown(self):
        address = self.cluster.leader().address
        for url in (f"anna:SECRET@{address}", f"annal:/SECRET@{address}"):
            self.assertNotIn("SECRET", self.bad(USAGE, "annals://", "ping", url=url).err)
