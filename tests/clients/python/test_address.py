"""What an error says of an address that is none: it ends up in logs."""

import unittest

from annal._connection._address import of_environment, parse, split_node


class AddressTest(unittest.TestCase):
    def test_an_unencrypted_secret_for_another_machine_is_rejected(self):
        for url in ("annal://127.0.0.1:7001?token=SECRET", "annal://db1:7001"):
            parse(url)
        for url in ("annal://db1:7001?token=SECRET", "annal://db1:7001?user=anna&password=SECRET"):
            self.assertRaisesRegex(ValueError, "annals://", parse, url)

    def test_errors_show_no_secrets(self):
        for url in (
            "https://SECRET@db1:7001",
            "SECRET@db1:7001?session=on",
            "https://anna:SECRET?x@db1:7001",
            "annals://anna:SECRET?SECRET@db1:7001",
            "annals://anna:7@SECRET?SECRET@db1:7001",
            "annals://anna:SECRET/SECRET@db1",
            "annals://SECRET@db1",
            "annal://SECRET@db1:7001",
        ):
            with self.subTest(url), self.assertRaises(ValueError) as caught:
                parse(url)
            self.assertNotIn("SECRET", str(caught.exception))

    def test_a_login_is_sent_encrypted_or_to_this_machine(self):
        for url in ("annals://t@db1:7001", "annal://t@127.0.0.1:7001,[::1]:7002"):
            self.assertEqual(parse(url).greeting, (("token", "t"),))

    def test_blanks_and_quotes_around_it_are_no_part_of_it(self):
        for url in (" annal://a:1, b:2\n", '"annal://a:1,b:2"', "' annal://a:1 ,b:2'"):
            self.assertEqual(parse(url).nodes, ("a:1", "b:2"), url)

    def test_a_host_is_one_host(self):
        for url in (
            "annal://a:1;b:2",
            "annal://::1:7001",
            "annal://a:1,annal://b:2",
            "annal://a b:1",
            "annal://[::1:1",
        ):
            with self.subTest(url), self.assertRaisesRegex(ValueError, "HOST:PORT"):
                parse(url)
        self.assertEqual(split_node("[::1]:7001"), ("::1", 7001))

    def test_a_variable_that_is_nearly_the_one_for_it_is_refused(self):
        self.assertEqual(of_environment({"ANNAL_URL": "annal://a:1", "ANNAL_URLS": "x"}), "annal://a:1")
        self.assertIsNone(of_environment({"ANNAL_SERVICE_HOST": "x", "ANNAL_BACKUPS": "x", "ANNAL_URL": ""}))
        for name in ("ANNAL_URLS", "annal_url"):
            with self.subTest(name), self.assertRaisesRegex(ValueError, f"{name}: did you mean ANNAL_URL"):
                of_environment({name: "annal://a:1"})

    def test_an_unescaped_secret_appears_in_no_error(self):
        for url in (
            "annals://anna:SECRET?x=1@db1:7001",
            "annals://anna:7?SECRET=1@db1:7001",
            "annals://anna:a@SECRET?x=1@db1:7001",
            "https://anna:a@SECRET?x@db1:7001",
            "annals://db1:7001?password=a&SECRET",
            "annals://db1:7001?token=a&SECRET=1",
            "annals://db1:7001?timeout_ms=5;password=SECRET",
            "annals://db1:7001?follow=off?token=SECRET",
            "annals://db1:7001?password:SECRET",
            "annal://db1:7001&token=SECRET",
            "annals://anna:SECRET",
            "annals://SECRET",
        ):
            with self.subTest(url):
                with self.assertRaises(ValueError) as caught:
                    parse(url)
                self.assertNotIn("SECRET", repr((caught.exception, caught.exception.__context__)))

    def test_an_option_may_have_an_at(self):
        self.assertEqual(parse("annal://db1:7001?user=a@b").greeting, (("user", "a@b"),))


if __name__ == "__main__":
    unittest.main()
