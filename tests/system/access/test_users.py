"""Users and tokens by the tool, on a cluster that does not ask for a login: they are made before it does."""

import json
import os

from case import SharedCase
from test_tool import REFUSED, USAGE, Tool


class UsersTest(Tool, SharedCase):
    def password(self, text):
        path = os.path.join(self.folder(), "password")
        with open(path, "w", encoding="utf-8") as file:
            file.write(text + "\n")
        return "@" + path

    def test_a_user_is_made_changed_and_deleted(self):
        self.bad(USAGE, ["'anna' needs a password", "--password"], "user", "put", "anna", "reader:*")
        self.good("user", "put", "anna", "reader:*", "--password", self.password("correct horse"))
        self.good("user", "put", "anna", "writer:Order-*", "operate")
        self.good("user", "put", "anna", "--password", "-", stdin=b"another horse")
        users = {row["user"]: row for row in self.good("user", "list").lines()}
        self.assertEqual(users["anna"]["grants"], ["writer:Order-*", "operate"])
        self.assertIn("writer:Order-* operate", self.good("user", "list", "-o", "table").out)
        self.good("user", "delete", "anna")
        self.assertNotIn("anna", self.good("user", "list").out)
        self.bad(REFUSED, "no user or token with that name", "user", "delete", "anna")

    def test_what_is_wrong_is_told(self):
        password = self.password("correct horse")
        self.bad(USAGE, "other users can see", "user", "put", "bob", "--password", "secret")
        self.bad(USAGE, "'write:*' must begin with one of", "user", "put", "bob", "write:*", "--password", password)
        self.bad(USAGE, "requires a scope", "user", "put", "bob", "reader", "--password", password)
        for blank in ("reader: Order-*", "reader:Order-7 "):
            self.bad(USAGE, "remove the space", "user", "put", "bob", blank, "--password", password)
        many = [f"read:Order-{number}" for number in range(65)]
        self.bad(USAGE, "at most 64 grants are allowed", "token", "make", "bob", *many)
        self.bad(USAGE, "letters, digits", "user", "put", "bob smith", "reader:*", "--password", password)
        self.bad(USAGE, "8 to 1024 bytes", "user", "put", "bob", "reader:*", "--password", self.password("short"))
        # As Windows saves it: in the bytes of the file, it would be long enough.
        put = ("user", "put", "bob", "reader:*", "--password", "-")
        self.bad(USAGE, "8 to 1024 bytes", *put, stdin="short\r\n".encode("utf-16"))
        self.assertNotIn("{secret", self.good(*put, stdin=b"{secret horse").err)
        self.good("user", "delete", "bob")
        self.bad(USAGE, "put, list or delete", "user", "enroll", "bob")
        self.bad(USAGE, "expected `annal user delete NAME`", "user", "delete", "bob", "carl")

    def test_a_token_is_told_once(self):
        token = self.good("token", "make", "shop", "append:Order-*", "--expires", "90d").json()["token"]
        self.assertRegex(token, r"^shop\.[0-9a-f]{64}$")
        listed = self.good("token", "list")
        self.assertNotIn(token, listed.out)
        row = json.loads(listed.out.splitlines()[-1])
        self.assertEqual((row["token"], row["grants"]), ("shop", ["append:Order-*"]))
        self.assertRegex(row["expires"], r"^20\d\d-")
        self.bad(USAGE, "revoke it first", "token", "make", "shop", "reader:*")
        self.bad(USAGE, "not in the future", "token", "make", "shop", "reader:*", "--expires", "2020-01-01")
        for late in ("9999-01-01", "99000d"):
            self.bad(USAGE, "before the year 2250", "token", "make", "shop", "reader:*", "--expires", late)
        self.assertNotIn("last dot", self.bad(USAGE, "64", "token", "make", "x" * 65, "reader:*").err)
        self.good("token", "revoke", "shop")
        self.bad(REFUSED, "no user or token with that name", "token", "revoke", "shop")

    def test_many_are_listed_page_by_page(self):
        for number in range(120):
            self.cluster.leader().call("token_make", {"token": f"many-{number:03}", "grants": ["reader:*"]})
        names = [row["token"] for row in self.good("token", "list").lines()]
        self.assertEqual([name for name in names if name.startswith("many-")], [f"many-{n:03}" for n in range(120)])
