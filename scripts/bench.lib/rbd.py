"""A volume of Ceph, which fio uses through librbd."""
from ceph import PG_COUNT, Ceph
from default_path import run_fio
from processes import run
from units import MIB

SECURE_SETTINGS = [f"ms {role} mode = secure" for role in ("cluster", "service", "client")]


class Rbd:
    """A cluster with one image. The class DefaultPath has the same methods for the shared workloads."""

    name = "rbd"

    def __init__(self, directory, erasure, is_secure, volume_bytes, store_bytes):
        osds = 6 if erasure else 3
        # Without the cache, a write is as durable as one to Cairn.
        settings = ["rbd cache = false"]
        if is_secure:
            settings += SECURE_SETTINGS
        self.cluster = Ceph(directory, osds=osds, store_bytes=store_bytes // osds, settings=settings, erasure=erasure)
        self.volume_bytes = volume_bytes
        self.image_pool = "images" if erasure else "bench"

    def start(self):
        self.cluster.start()
        options = ["--size", f"{self.volume_bytes // MIB}M"]
        if self.cluster.erasure:
            # The metadata of an image cannot be in an erasure-coded pool.
            self.cluster.command("osd", "pool", "create", self.image_pool, PG_COUNT // 8)
            options += ["--data-pool", "bench"]
        run("rbd", "-c", self.cluster.conf, "create", *options, f"{self.image_pool}/v")

    def stop(self):
        self.cluster.stop()

    def run_once(self, load, *options):
        """Reads or writes each block of the load's span once, and returns fio's report."""
        engine = ["--ioengine=rbd", "--clientname=admin", f"--pool={self.image_pool}", "--rbdname=v"]
        return run_fio(self.cluster.directory, load, [*engine, *options], [f"CEPH_CONF={self.cluster.conf}"])

    def empty_caches(self):
        """Empties the caches of the OSDs. They bypass the page cache."""
        for osd in range(self.cluster.osds):
            self.cluster.command("daemon", self.cluster.directory / f"osd.{osd}.asok", "cache", "drop")
