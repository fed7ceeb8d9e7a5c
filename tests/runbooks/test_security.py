"""TLS and authentication. The application stops only to receive a new URL, and none of its calls may fail."""

import re

from runbook_case import CONFIG, PASSWORD, PRIMARY, RunbookCase, follows, rows

RELOADED = "reloaded the key"


class SecurityTest(RunbookCase):
    def restart_application(self, url=None):
        self.stop_application()
        self.start_application(url=url)

    def change_keys(self, runbook):
        before = {host: self.machines.log(host).count(RELOADED) for host in PRIMARY}
        runbook.step()
        self.until(lambda: all(self.machines.log(host).count(RELOADED) > before[host] for host in PRIMARY))
        self.await_orders()

    @follows("tls.md#Rotate the cluster key", "tls.md#Connect clients", "tls.md#Use your own certificate")
    def test_rotate_the_cluster_key(self, rotate, connect, own):
        self.start_all()
        old_url, old = self.url().split("?ca=")
        rotate.step()
        self.change_keys(rotate)
        both = rotate.step().strip().split("?ca=")[1]
        self.variables["ANNAL_URL"] = f"{old_url}?ca={both}"
        self.restart_application()
        self.change_keys(rotate)
        self.change_keys(rotate)
        self.assert_rejected(f"{old_url}?ca={old}", "is not that of this cluster")
        (new,) = set(re.findall("[0-9a-f]{64}", both)) - {old.removeprefix("sha256:")}
        self.variables["ANNAL_URL"] = f"{old_url}?ca=sha256:{new}"
        self.assertIn('"ready":true', connect.finish())

        own.finish({"DIR": "/etc/annal/tls", "HOST...": " ".join(PRIMARY)})
        self.shell("db1", "scp /etc/annal/tls/ca.pem app:")
        for host in PRIMARY:
            self.shell("db1", f"scp /etc/annal/tls/node.pem {host}:/etc/annal/")
            self.shell(host, "chown annal: /etc/annal/node.pem")
        self.restart_in_turn(lambda host: self.configure(host, "security", {"tls-cert-file": "/etc/annal/node.pem"}))
        self.restart_application(self.url(self.shop).replace(f"sha256:{new}", "ca.pem"))
        self.check_totals()

    @follows(
        "authentication.md#Limits", "authentication.md#Rotate a token or password", "authentication.md#Recover access"
    )
    def test_rotate_credentials_and_recover_access(self, limits, rotate, recover):
        self.start_all()
        self.annal("token revoke checkout")  # its grants do not cover this application
        self.shop = old = self.token("checkout", "'writer:*'")
        self.restart_application()
        self.assertIn("500", limits.finish())
        self.shop = rows(rotate.step())[0]["token"]
        self.restart_application()
        rotate.step()
        self.assert_rejected(self.url(old), "token")

        self.path("db1", "new-password").write_text("second7password\n")
        rotate.finish()
        self.assert_rejected(self.url(f"anna:{PASSWORD}"), "password")
        self.annal(f"token revoke operator --url '{self.url('anna:second7password')}'")

        self.path("db1", "new-password").write_text("third7password\n")
        recover.finish()
        self.variables["ANNAL_URL"] = self.url("anna:third7password")
        self.variables["ANNAL_URL"] = self.url(self.token("operator", "admin"))
        self.annal("ready --node 1")
        self.assert_rejected(re.sub("@.*[?]", "@db1:7001?follow=off&", self.variables["BOOTSTRAP"]), "token")
        self.check_totals()

    @follows("reference/older-upgrades.md#Members and salts of release 0.1", "tls.md#Enable TLS on a running cluster")
    def test_enable_and_disable_tls(self, compare_members, enable):
        self.deploy(lambda host: self.configure(host, "security", {"cluster-key-file": None, "allow-plain": "yes"}))
        self.variables["ANNAL_URL"] = plain = "annal://db1:7001,db2:7001,db3:7001"
        self.start_application(url=plain)
        self.assertIn("db3:7001", compare_members.finish({"HOST:PORT": "db2:7001"}))

        settings = {"cluster-key-file": "/etc/annal/cluster.key", "allow-plain": "yes"}
        self.restart_in_turn(lambda host: self.configure(host, "security", settings))
        self.shell("db1", f"ANNAL_URL=$(annald --print-connection --config {CONFIG})")
        self.restart_application(self.url())
        self.restart_in_turn(lambda host: self.configure(host, "security", {"allow-plain": None}))
        self.assertEqual(enable.finish(), "")
        self.assert_rejected(plain, "accepts only encrypted connections")

        self.restart_in_turn(lambda host: self.configure(host, "security", {"allow-plain": "yes"}))
        self.variables["ANNAL_URL"] = plain
        self.restart_application(plain)
        self.restart_in_turn(lambda host: self.configure(host, "security", {"cluster-key-file": None}))
        self.check_totals()
