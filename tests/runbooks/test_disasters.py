"""Recovery from lost nodes. The application dies with a majority, and is restarted as the pages say."""

from runbook_case import CONFIG, DATA, PLACES, PRIMARY, RunbookCase, follows

SECOND = ("dr1", "dr2", "dr3")


class DisastersTest(RunbookCase):
    others = SECOND

    def lose(self, *hosts):
        for host in hosts:
            self.machines.cut_power(host)
        self.kill_application()

    def test_a_node_replaces_itself(self):
        self.start_all(lambda host: self.configure(host, "peer", {"auto-join": "yes"}))
        self.machines.cut_power("db3")
        self.shell("db3", f"rm -r {DATA}; systemctl start annald")
        self.annal(f"ready --url '{self.url(hosts=['db3'])}&follow=off'")
        (new_id,) = {member["id"] for member in self.status()["nodes"]} - {1, 2, 3}
        self.check_totals(voters=(1, 2, new_id))

    @follows("disaster-recovery.md#Recover from a surviving node")
    def test_recover_from_a_surviving_node(self, recover):
        self.start_all()
        before = self.acknowledged()
        self.annal("ready --node 1")
        self.lose("db2", "db3")

        administrator = self.url()
        self.configure("db1", "security", {"reset-login": "yes"})
        self.shell("db1", f"systemctl restart annald\nANNAL_URL=$(annald --print-connection --config {CONFIG})")
        self.shell("db1", "install -d -o annal /var/backups/annal")
        recover.step({"PATH": "/var/backups/annal/survivor.annal"})
        self.configure("db1", "security", {"reset-login": None})
        self.variables["ANNAL_URL"] = administrator
        self.shell("db1", "annal verify /var/backups/annal/survivor.annal; systemctl stop annald")

        self.assertRegex(recover.step(PLACES), "(?s)last_term.*catching_up: no")
        self.assertIn("What this does", recover.step(PLACES, code=1))
        recover.step(PLACES)
        self.shell("db1", "systemctl start annald")
        recover.finish()
        self.assertGreaterEqual(len(self.amounts("Order")), before)
        for host, node_id in (("db2", 4), ("db3", 5)):
            self.prepare_new_node(host, node_id)
            self.add_node(host, node_id)
        self.start_application("--rebuild --resend")
        self.check_totals(voters=(1, 4, 5))

    @follows(
        "disaster-recovery.md#Set up the standby",
        "disaster-recovery.md#Monitor the standby",
        "disaster-recovery.md#1. Fence the primary site",
        "disaster-recovery.md#2. Promote the standby",
        "disaster-recovery.md#3. Add voters",
        "disaster-recovery.md#4. Move clients and consumers",
        "disaster-recovery.md#Return to the primary site",
    )
    def test_fail_over_and_return(self, set_up, monitor, fence, promote, add_voters, review, go_back):
        """check-second-site adds a slow link and a long outage."""
        self.start_all()
        set_up.finish()
        self.assertIn("standby", monitor.finish())
        before = self.acknowledged()
        self.annal("ready --node 11")
        link = self.machines.links(PRIMARY, SECOND)
        self.machines.fabric.set(link, hold=True)
        self.await_orders()
        self.lose()

        for runbook in (fence, promote, add_voters):
            runbook.finish()
        self.assertIn("shipping", review.finish())
        self.assertIn(len(self.amounts("Order")), range(before, self.acknowledged()))
        self.start_application("--rebuild --resend")

        self.machines.fabric.set(link)
        go_back.step()
        go_back.step()
        self.stop_application()
        self.start_application(url=self.url(self.shop, PRIMARY + SECOND))
        go_back.finish()
        self.check_totals(voters=(21, 22, 23), standbys=[11])
