"""Measures how quickly the CSI controller provides volumes: csi_claims.py SOCKET CLAIMS

The module csi is in scripts/soak.lib, which must be in PYTHONPATH.
"""
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from csi import Controller, capability

SINGLE_CLAIMS = 50


def provide(controller, name):
    """Creates and publishes a volume, and returns the seconds that this took."""
    started = time.monotonic()
    ext4 = capability("ext4")
    volume = controller.call("CreateVolume", name=name, volume_capabilities=[ext4]).volume
    controller.call(
        "ControllerPublishVolume", volume_id=volume.volume_id, node_id="client.node", volume_capability=ext4
    )
    return time.monotonic() - started


def measure_single_claims(controller):
    times_ms = []
    for number in range(SINGLE_CLAIMS):
        seconds = provide(controller, f"single-{number}")
        times_ms.append(seconds * 1000)
    median = statistics.median(times_ms)
    print(f"create and publish: median {median:.1f} ms, slowest {max(times_ms):.1f} ms (goal: < 200)")


def measure_burst(controller, claims):
    names = [f"burst-{number}" for number in range(claims)]
    started = time.monotonic()
    with ThreadPoolExecutor(claims) as threads:
        # Reading the results raises the error of any claim that has failed.
        list(threads.map(partial(provide, controller), names))
    print(f"{claims} claims at once: {time.monotonic() - started:.2f} s (goal for 200: < 10)")


def main():
    socket, claims = sys.argv[1:]
    controller = Controller(socket)
    measure_single_claims(controller)
    measure_burst(controller, int(claims))


if __name__ == "__main__":
    main()
