"""The Debian package and the tarball, each time on a new machine with systemd."""

import unittest

from tests.engines import manual
from tests.engines.machine import ROOT_KEY, Machine, eventually

URL = "http://127.0.0.1:4437"
CONFIG = "/etc/headwater/config.toml"
#: Asks about an edited file, whatever the dpkg.cfg of the host says.
STOCK_DPKG = "dpkg --refuse-confold,confnew,confdef"
#: These would change the kernel, which the machine shares with its host.
MASKED = ("sysctl", "binfmt", "modules-load", "random-seed", "pstore")
SYSTEMD = (
    "/usr/lib/systemd/systemd",
    "--unit=basic.target",
    "SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1",
    "systemd.unified_cgroup_hierarchy=0",
    *(f"systemd.mask=systemd-{name}.service" for name in MASKED),
)
#: By default, systemd gives up after this many starts in 10 s.
START_LIMIT = 5
STORE_SETTINGS = """
HEADWATER_DURABLE_IN=s3://acme-streams/production
AWS_ENDPOINT_URL=http://127.0.0.1:9000
AWS_REGION=us-east-1
AWS_ACCESS_KEY_ID=test-key
AWS_SECRET_ACCESS_KEY=test-key
"""


class Systemd(unittest.TestCase):
    def setUp(self):
        self.machine = self.enterContext(Machine("systemd", SYSTEMD))
        self.type = self.machine.run
        self.machine.wait_for("systemctl is-active basic.target")

    def install(self):
        self.type(manual.script(manual.INSTALL, "apt-get"))

    def property(self, name):
        return self.type(f"systemctl show headwater --value --property {name}")

    def override(self, lines):
        path = "/etc/systemd/system/headwater.service.d/override.conf"
        self.type(f"install -D -m 644 <(cat) {path}", f"[Service]\n{lines}\n")
        self.type("systemctl daemon-reload")

    def enable_socket(self):
        commands = self.type("sed -n 's/^#   //p' /usr/lib/systemd/system/headwater.socket")
        self.type(commands)
        self.type("systemctl is-active headwater.socket")

    def follow_the_manual(self, package):
        """The binary and its packages exist already, so the two builds are left out."""
        _build, serve = manual.block(manual.INSTALL, "cargo install")
        create, _follow = manual.block("README.md", "curl -X PUT")
        first_read = self.type(f"""
            PATH=$PWD/dist/image/$(dpkg --print-architecture):$PATH
            cd
            {serve} >&2 &
            retry headwater check
            {create}
            curl http://127.0.0.1:4437/demo/greetings
            kill -INT $!
            wait $!
        """)
        self.assertEqual(first_read, "hello")
        self.type(manual.script(manual.INSTALL, package))
        self.assertEqual(self.type("headwater check"), "ready")
        self.assertIn("ready\nhello", self.type(f"cd\n{manual.operations()}"))
        self.assertEqual(self.type("systemctl is-active headwater-backup.timer"), "active")
        self.assertIn("strict-memory = true", self.type("headwater config show"))

    def test_the_manual_with_the_tarball(self):
        self.follow_the_manual("tar")

    def test_the_manual_with_the_debian_package(self):
        self.follow_the_manual("apt-get")
        self.type("apt-get purge -y headwater")
        self.assertEqual(self.property("ActiveState"), "inactive")
        self.type("test -e /var/lib/headwater/MANIFEST")

    def test_an_upgrade_from_the_last_release_and_back_keeps_the_settings_and_each_append(self):
        self.type("dpkg -i /share/old/dist/*.deb; retry headwater bucket create demo")
        self.type(f"echo 'auth = true' >> {CONFIG}")
        self.type(f"echo HEADWATER_ROOT_KEY={ROOT_KEY} >> /etc/headwater/environment")
        with self.machine.load(URL):
            for version in ("new", "old"):
                package = f"/share/{version}/dist/*_$(dpkg --print-architecture).deb"
                self.type(f"{STOCK_DPKG} -i {package}")
                self.machine.wait_for("headwater check")
                self.assertIn("401", self.machine.error_of(f"curl --fail {URL}/demo"))
                self.type(f"cmp /proc/{self.property('MainPID')}/exe /usr/bin/headwater")

    def test_an_upgrade_leaves_the_server_running_if_the_new_one_would_not_start(self):
        self.install()
        upgrade = "dpkg -i dist/*_$(dpkg --print-architecture).deb 2>&1"
        running = self.property("MainPID")
        self.type("echo HEADWATER_TRUSTED_PROXIES=127.0.0.1 > /etc/headwater/environment")
        self.assertIn("set --public-url", self.type(upgrade))
        self.assertEqual(self.property("MainPID"), running)
        self.override("Environment=HEADWATER_PUBLIC_URL=https://streams.example")
        self.type(upgrade)
        self.machine.wait_for("headwater check")
        self.assertNotEqual(self.property("MainPID"), running)

    def test_a_backup_fails_visibly_unless_another_disk_is_mounted(self):
        self.install()
        for prepare, cause in [
            ("true", "no disk is mounted"),
            ("mkdir /backup", "no disk is mounted"),
            ("mkdir /srv/same; mount --bind /srv/same /backup", "on the same file system"),
        ]:
            self.type(prepare)
            self.machine.error_of("systemctl start headwater-backup")
            self.assertIn("headwater-backup.service", self.type("systemctl --failed"))
            self.machine.wait_for(f"journalctl -u headwater-backup | grep '{cause}'")
            self.type("test ! -e /backup/headwater")
        self.type("mount -t tmpfs tmpfs /backup; systemctl start headwater-backup")
        self.assertNotIn("headwater-backup.service", self.type("systemctl --failed"))

    def test_the_timer_repeats_the_backup_which_replaces_a_lost_disk(self):
        self.install()
        self.type("mkdir /backup; mount -t tmpfs tmpfs /backup; headwater bucket create demo")
        often = "/etc/systemd/system/headwater-backup.timer.d/often.conf"
        every_3_seconds = "[Timer]\nOnCalendar=*:*:0/3\nAccuracySec=1\n"
        self.type(f"install -D -m 644 <(cat) {often}", every_3_seconds)
        self.type("systemctl daemon-reload; systemctl enable --now headwater-backup.timer")
        for name in ("first", "second"):
            self.type(f"headwater create demo/{name} --content-type text/plain --data {name}")
            self.machine.wait_for(f"headwater inspect streams /backup/headwater | grep {name}")
        self.type("""
            systemctl stop headwater-backup.timer headwater-backup headwater
            rm -r /var/lib/headwater
            headwater restore /backup/headwater /var/lib/headwater
            systemctl start headwater
        """)
        self.assertEqual(self.type("headwater read demo/second"), "second")

    def test_a_restart_with_a_broken_configuration_fails_and_is_not_repeated(self):
        self.install()
        self.type(f"echo 'listen = true' > {CONFIG}")
        self.machine.error_of("systemctl restart headwater")
        self.assertEqual(self.property("ActiveState"), "failed")
        self.assertEqual(self.property("ExecMainStatus"), "2")

    def test_it_starts_when_its_address_appears_late(self):
        self.install()
        self.type(f"cat > {CONFIG}", 'listen = "10.202.0.1:4437"\nauth = true\n')
        self.type(f"echo HEADWATER_ROOT_KEY={ROOT_KEY} > /etc/headwater/environment")
        self.machine.error_of("systemctl restart headwater")
        eventually("it keeps trying", lambda: int(self.property("NRestarts")) > START_LIMIT)
        self.type("ip address add 10.202.0.1/32 dev lo")
        self.machine.wait_for("headwater check --url http://10.202.0.1:4437")

    def install_with_a_store(self):
        self.install()
        self.type("systemctl stop headwater; rm -r /var/lib/headwater; start-store 127.0.0.1")
        self.type("cat > /etc/headwater/environment", STORE_SETTINGS)

    def test_an_upgrade_ends_while_the_server_waits_for_its_store(self):
        self.install_with_a_store()
        self.type("systemctl start headwater; headwater bucket create demo")
        self.type("systemctl stop headwater; iptables -A INPUT -p tcp --dport 9000 -j REJECT")
        self.type("dpkg -i dist/*_$(dpkg --print-architecture).deb")
        self.assertEqual(self.property("ActiveState"), "activating")
        self.type("iptables --flush")
        self.machine.wait_for("systemctl is-active headwater && headwater check")

    def test_a_standby_counts_as_started_and_takes_over(self):
        self.install_with_a_store()
        self.type("""
            systemd-run --unit owner -p Type=notify -p EnvironmentFile=/etc/headwater/environment \
              headwater serve --listen 127.0.0.1:4438 --data-dir /srv/owner --bucket demo
            retry headwater check --url http://127.0.0.1:4438
            systemctl start headwater
            retry headwater check --role standby
        """)
        with self.machine.load(URL):
            self.type("systemctl stop owner; retry headwater check")
        self.assertEqual(self.property("NRestarts"), "0")

    def test_it_starts_as_the_child_of_a_wrapper(self):
        self.install()
        serve = "headwater serve --data-dir /var/lib/headwater"
        for wrapper in (f"sh -c '{serve}; exit'", f"env -u NOTIFY_SOCKET {serve}"):
            self.override(f"ExecStart=\nExecStart={wrapper}")
            self.assertEqual(self.type("systemctl restart headwater; headwater check"), "ready")

    def test_with_the_socket_a_restart_refuses_no_connection(self):
        self.install()
        self.type("headwater bucket create demo")
        self.enable_socket()
        with self.machine.load(URL) as report:
            self.type("systemctl restart headwater")
        self.assertNotIn("ConnectionRefused", str(report["failures"]))

    def test_the_socket_stops_starting_a_server_with_a_broken_configuration(self):
        self.install()
        self.enable_socket()
        self.type(f"echo 'listen = true' > {CONFIG}; systemctl stop headwater")
        self.machine.error_of(f"curl {URL}/-/healthz")
        self.type("systemctl is-failed headwater.socket")

    def test_the_socket_keeps_a_client_waiting_while_the_service_restarts_itself(self):
        self.install()
        self.enable_socket()
        self.override("ExecStartPre=test -e /run/repaired")
        self.machine.error_of("systemctl restart headwater")
        self.type(f"daemon curl --include {URL}/-/healthz")
        limit = int(self.type("systemctl show headwater.socket -P TriggerLimitBurst"))
        eventually("it keeps trying", lambda: int(self.property("NRestarts")) > limit)
        self.type("systemctl is-active headwater.socket; touch /run/repaired")
        self.machine.wait_for("grep 'HTTP/1.1 200' /var/log/curl.log")

    def test_at_its_memory_limit_it_refuses_streams_and_starts_again(self):
        self.install()
        self.override("MemoryMax=64M")
        self.type("systemctl restart headwater; headwater bucket create demo")
        self.type(f"fill {URL} {ROOT_KEY}")
        self.type("systemctl restart headwater")
        self.assertIn("hello", self.type("headwater read demo/chat-0"))
