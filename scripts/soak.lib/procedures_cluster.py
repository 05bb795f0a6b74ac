"""The cluster of 'scripts/soak hosts procedures', and the ten procedures that are applied to it.

A procedure causes its fault directly. From then on, it changes the cluster only with the commands of a guide's section.
"""

import glob
import re
import shutil
import time

from procedures_guides import Section
from procedures_hosts import Failure, on_each, wait_until
from procedures_writer import VOLUME_BYTES, Writer

CA_KEY = "/etc/cairn/tls/ca.key"

RENEW_ALL_KEYS = """for key in /etc/cairn/tls/client.*.key; do
    name=${key##*/client.}
    cairn auth renew --id "${name%.key}"
done"""

# A join is killed when one of these files appears. They are in the order in which a join creates them.
JOIN_MILESTONES = [
    "etc/cairn/cairn.conf",
    "etc/cairn/tls/ca.crt",
    "etc/cairn/tls/client.*.key",
    "etc/cairn/tls/osd.*.key",
    "var/lib/cairn/osd/osd.*",
    "var/lib/cairn/osd/osd.*/block",
    "etc/systemd/system/cairn-osd@*.service.d/*",
    "etc/systemd/system/cairn.target.wants/cairn-osd@*",
]
MILESTONE_POLL_SECONDS = 0.005


def find_tokens(output):
    """Returns the join tokens in the output of a command, in the order of its hosts."""
    return re.findall(r"<<<(\S+)", output)


class Cluster:
    """Three hosts with a monitor and OSDs, one client host, and the hosts with OSDs that have joined since."""

    def __init__(self, site, random):
        self.site = site
        self.random = random
        self.monitor_hosts = [site.add_host(disk_count=2) for _ in range(3)]
        self.osd_hosts = list(self.monitor_hosts)
        self.client = site.add_host(disk_count=1)
        self.osd_count = 0
        self.writer = None

        # This host has the key of client.admin, and the CA key.
        self.admin = self.monitor_hosts[0]
        self.ca_key_backup = site.directory / "ca.key"
        self.is_encrypted = False

    def install(self):
        """Installs the cluster, and starts the writer. One host has two OSDs, and the others have an unused disk."""
        on_each(self.site.hosts, lambda host: host.boot())
        output = self.admin.run("cairn-bootstrap --new --block /dev/sdb --peers host2,host3 --pool vms")
        for host, token in zip(self.monitor_hosts[1:], find_tokens(output)):
            host.run(f"cairn-bootstrap --join --block /dev/sdb <<<{token}")
        larger_host = self.random.choice(self.osd_hosts)
        self.admin.run(f"cairn host allow-disks {larger_host.name} 1")
        larger_host.run("cairn-bootstrap-osd --block /dev/sdc")
        self.osd_count = 4
        self.back_up_ca_key()

        self.admin.run("cairn pool create vms --pg-num 8")
        self.admin.run(f"cairn volume create vms/vm {VOLUME_BYTES}")
        [token] = find_tokens(self.admin.run(f"cairn host add {self.client.name} --pool vms"))
        self.client.run(f"cairn-bootstrap --join <<<{token}")
        self.client.run("systemctl enable --now cairn-nbd")
        self.writer = Writer(self.client, "vms/vm")

    def verify(self):
        """Checks that the cluster is complete and healthy, and has every acknowledged write."""
        wait_until("all daemons are in service", self.is_complete)
        self.admin.run("cairn wait health-ok --timeout 90s")
        self.writer.verify(self.admin)
        on_each(self.site.hosts, lambda host: host.run(f"cairn --id {host.name} mon stat >/dev/null"))

    def is_complete(self):
        osds = self.admin.query("cairn osd dump")["osds"]
        monitors = self.admin.query("cairn mon stat")["monitors"]
        osds_in_service = [osd for osd in osds if osd["up"] and osd["in"]]
        voters = [monitor for monitor in monitors if monitor["in_quorum"] and not monitor["joining"]]
        return len(osds_in_service) == len(osds) == self.osd_count and len(voters) == len(monitors) == 3

    def wait_until_down(self, osds):
        for osd in osds:
            self.admin.run(f"cairn wait osd {osd} down")

    def back_up_ca_key(self):
        shutil.copyfile(self.admin.file(CA_KEY), self.ca_key_backup)

    def restore_ca_key(self, host):
        guide = Section("disasters.md", "Recover from the loss of the CA key")
        guide.require("put your newest copy of `ca.key` in `/etc/cairn/tls`")
        shutil.copyfile(self.ca_key_backup, host.file(CA_KEY))
        guide.run(host, "cairn-bootstrap-mon --id host1", {"host1": host.name})

    def move_administration_from(self, lost_host):
        """Restores the CA key and the administrator key on another host, if they were on the one that is lost."""
        if lost_host is not self.admin:
            return

        self.admin = self.random.choice([host for host in self.monitor_hosts if host is not lost_host])
        self.restore_ca_key(self.admin)
        guide = Section("disasters.md", "Recover from the loss of the CA key")
        guide.run(self.admin, "cairn auth issue client.admin --yes-i-really-mean-it")

    def rejoin(self, guide, host):
        """Joins a host again that has a new system disk."""
        option = "--monitor" if host in self.monitor_hosts else None
        [token] = find_tokens(guide.run(self.admin, "cairn host add host2", {"host2": host.name}, option))
        guide.run(host, "cairn-bootstrap --join <<<TOKEN", {"TOKEN": token})


def rotate_ca(cluster):
    guide = Section("keys.md", "Rotate the CA")
    guide.run(cluster.admin, "cairn auth rotate-ca")

    guide.require("Copy it to your backup and to the other monitor hosts that had the old key")
    cluster.back_up_ca_key()
    for host in cluster.monitor_hosts:
        if host is not cluster.admin and host.file(CA_KEY).exists():
            shutil.copyfile(cluster.ca_key_backup, host.file(CA_KEY))

    for _ in range(2):
        on_each(cluster.site.hosts, lambda host: guide.run(host, RENEW_ALL_KEYS))
        guide.run(cluster.admin, "cairn auth rotate-ca")


def lose_quorum(cluster):
    survivor, *others = cluster.random.sample(cluster.monitor_hosts, 3)

    # The recovery must also work while one of the hosts that rejoin has a volume open.
    volume = f"vms/local{cluster.random.getrandbits(32)}"
    cluster.admin.run(f"cairn volume create {volume} {VOLUME_BYTES}")
    others[0].run("systemctl start cairn-nbd")
    local_writer = Writer(others[0], volume)
    try:
        local_writer.wait_for_progress()
        on_each(others, destroy_monitor)
        promote(cluster, survivor, others)
        local_writer.verify(cluster.admin)
    finally:
        local_writer.stop()
    local_writer.thread.join()
    others[0].run("systemctl stop cairn-nbd")


def destroy_monitor(host):
    host.run(f"systemctl stop cairn-mon@{host.name}")
    host.run(f"rm -r /var/lib/cairn/mon/mon.{host.name}")


def promote(cluster, survivor, others):
    guide = Section("disasters.md", "Recover from the loss of the quorum")
    names = {"host1": survivor.name, "host2": others[0].name, "host3": others[1].name}
    guide.run(survivor, "systemctl stop cairn-mon@host1", names)
    guide.run(survivor, "cairn-mon promote --id host1 --yes-i-really-mean-it", names)
    guide.run(survivor, "systemctl start cairn-mon@host1", names)

    guide = Section("disasters.md", "Finish a monitor recovery")
    if not survivor.file(CA_KEY).exists():
        cluster.restore_ca_key(survivor)
    tokens = find_tokens(guide.run(cluster.admin, "cairn host add host2 host3 --monitor", names))
    for host, token in zip(others, tokens):
        guide.run(host, "cairn-bootstrap --join <<<TOKEN", {"TOKEN": token})
    guide.run(cluster.admin, "cairn wait clean")


def lose_host(cluster):
    host = cluster.random.choice(cluster.osd_hosts)
    osds = host.find_osds()
    host.power_off()
    host.erase_system()
    for disk in host.disks.values():
        disk.replace()

    guide = Section("disasters.md", "Recover from the loss of a host")
    cluster.move_administration_from(host)
    cluster.wait_until_down(osds)
    for osd in osds:
        guide.run(cluster.admin, "cairn osd replace 3", {"3": osd})
    host.boot()
    cluster.rejoin(guide, host)
    for osd, path in osds.items():
        guide.run(host, "cairn-bootstrap-osd --id 3 --block /dev/sdb", {"3": osd, "/dev/sdb": path})
    guide.run(host, "cairn wait clean")


def interrupt_join(cluster):
    guide = Section("operations.md", "Add an OSD or a host")
    host = cluster.site.add_host(disk_count=1)
    host.boot()
    [token] = find_tokens(guide.run(cluster.admin, "cairn host add host4", {"host4": host.name}))
    join = guide.fill_in("cairn-bootstrap --join --all <<<TOKEN", {"TOKEN": token})

    milestone = cluster.random.choice(JOIN_MILESTONES)
    process = host.start(join)

    # Unlike Path.glob, glob.glob finds a link whose target exists only inside the host.
    while process.poll() is None and not glob.glob(milestone, root_dir=host.directory / "up"):
        time.sleep(MILESTONE_POLL_SECONDS)
    if process.returncode is not None:
        host.kill(process)
        raise Failure(f"the join ended before it could be interrupted at {milestone}")
    cluster.site.log(f"the join is interrupted at {milestone}")
    host.kill(process)

    guide.require("If that is interrupted, run it again")
    host.run(join)
    cluster.osd_hosts.append(host)
    cluster.osd_count += 1
    guide.run(host, "cairn wait clean")


def replace_disk(cluster):
    host = cluster.random.choice(cluster.osd_hosts)
    osd, path = cluster.random.choice(sorted(host.find_osds().items()))
    host.disks[path].fail()
    cluster.wait_until_down([osd])

    guide = Section("disasters.md", "Recover from a disk failure")
    guide.run(cluster.admin, "cairn osd replace 3", {"3": osd})
    host.disks[path].replace()
    guide.run(host, "cairn-bootstrap-osd --id 3 --block /dev/sdb", {"3": osd, "/dev/sdb": path})
    guide.run(host, "cairn wait clean")


def swap_devices(cluster):
    host = cluster.random.choice([host for host in cluster.osd_hosts if len(host.disks) == 2])
    osds = host.find_osds()
    host.power_off()
    host.swap_disks()
    host.boot()
    wait_until("the monitors have noticed the outage", lambda: are_down(cluster, osds))

    guide = Section("operations.md", "Start OSDs after their devices have been renamed")
    guide.run(host, "cairn-bootstrap-osd --activate")
    guide.run(host, "cairn wait clean")


def are_down(cluster, osds):
    return not any(osd["up"] for osd in cluster.admin.query("cairn osd dump")["osds"] if osd["id"] in osds)


def cut_power(cluster):
    """Switches off either all hosts, or some of them."""
    hosts = cluster.site.hosts
    count = cluster.random.choice([len(hosts), cluster.random.randrange(1, len(hosts))])
    victims = cluster.random.sample(hosts, count)
    on_each(victims, lambda host: host.power_off())

    guide = Section("operations.md", "Restart after a power failure")
    guide.require("Switch the hosts on, in any order")
    on_each(victims, lambda host: host.boot())
    guide.run(cluster.admin, "cairn wait clean")


def reinstall(cluster):
    host = cluster.random.choice(cluster.osd_hosts)
    osds = host.find_osds()
    host.power_off()
    host.erase_system()
    host.boot()

    guide = Section("operations.md", "Activate OSDs after a reinstall or a move")
    cluster.move_administration_from(host)
    cluster.wait_until_down(osds)
    cluster.rejoin(guide, host)


def change_addresses(cluster):
    guide = Section("operations.md", "Change the addresses of all hosts")
    site = cluster.site
    on_each(site.hosts, lambda host: guide.run(host, "systemctl stop 'cairn*'"))

    old_prefix = site.prefix
    new_prefix = f"10.{int(old_prefix.split('.')[1]) + 1}.0"
    site.change_network(new_prefix)
    edit = r"sed -i 's/10\.0\.0\./10.9.0./g' /etc/cairn/cairn.conf"
    prefixes = {r"10\.0\.0": re.escape(old_prefix), "10.9.0": new_prefix}
    on_each(site.hosts, lambda host: guide.run(host, edit, prefixes))

    example_list = "host1=10.9.0.1,host2=10.9.0.2,host3=10.9.0.3"
    addresses = ",".join(f"{host.name}={host.address}" for host in cluster.monitor_hosts)
    for host in cluster.monitor_hosts:
        values = {example_list: addresses, "host1": host.name}
        guide.run(host, f"cairn-mon set-addresses --id host1 {example_list}", values)

    on_each(site.hosts, lambda host: guide.run(host, "systemctl start cairn.target"))
    guide.run(cluster.client, "systemctl start cairn-nbd")
    guide.run(cluster.admin, "cairn wait clean")


def encrypt(cluster):
    """Encrypts all OSDs. If they are encrypted already, it replaces the recovery key and the disk keys."""
    if cluster.is_encrypted:
        replace_encryption_keys(cluster)
        return

    guide = Section("encryption.md", "Encrypt OSDs")
    guide.run(cluster.admin, "cairn encryption recovery-key create recovery.key")
    confirm_recovery_key(cluster)
    guide.run(cluster.admin, "cairn encryption set-default on")
    for host in cluster.osd_hosts:
        for osd, path in host.find_osds().items():
            values = {"3": osd, "/dev/sdb": path}
            guide.run(cluster.admin, "cairn osd replace 3 --now", values)
            guide.run(host, "cairn-zap-disk /dev/sdb", values)
            guide.run(host, "blkdiscard --zeroout --force /dev/sdb", values)
            guide.run(host, "cairn-bootstrap-osd --id 3 --block /dev/sdb", values)
            guide.run(host, "cairn wait clean")
    cluster.is_encrypted = True


def replace_encryption_keys(cluster):
    guide = Section("encryption.md", "Store the recovery key")
    guide.run(cluster.admin, "cairn encryption recovery-key create --replace NEW_FILE", {"NEW_FILE": "recovery.key"})
    confirm_recovery_key(cluster)
    Section("encryption.md", "Rotate disk keys").run(cluster.admin, "cairn encryption rotate")


def confirm_recovery_key(cluster):
    guide = Section("encryption.md", "Store the recovery key")
    example = "cairn encryption recovery-key confirm /media/vault/recovery.key"
    guide.run(cluster.admin, example, {"/media/vault/recovery.key": "recovery.key"})
    guide.require("then delete the original")
    cluster.admin.file("/root/recovery.key").unlink()


PROCEDURES = {
    "rotate-ca": rotate_ca,
    "lose-quorum": lose_quorum,
    "lose-host": lose_host,
    "interrupt-join": interrupt_join,
    "replace-disk": replace_disk,
    "swap-devices": swap_devices,
    "cut-power": cut_power,
    "reinstall": reinstall,
    "change-addresses": change_addresses,
    "encrypt": encrypt,
}
