"""Follows a recovery in 'cairn status', and fails if an estimate of its remaining time was off by more than a third."""
import json
import subprocess
import sys
import time
from dataclasses import dataclass
from typing import Optional

from units import MIB

SAMPLE_INTERVAL_SECONDS = 3
# Near the end, the OSDs' report interval of 5 s is more than a third of the remaining time.
IGNORED_FINAL_SECONDS = 20
RATIO_MIN = 2 / 3
RATIO_MAX = 4 / 3


@dataclass(frozen=True)
class Sample:
    elapsed: float
    bytes_left: int
    estimated_seconds: Optional[float]  # None until the monitor has an estimate.


@dataclass(frozen=True)
class Recovery:
    samples: list
    seconds: float

    def get_seconds_left(self, sample):
        return self.seconds - sample.elapsed


def follow_recovery():
    """Waits for a recovery to start, and samples its progress until it has ended."""
    started = time.monotonic()
    samples = []
    while True:
        status = subprocess.run(["cairn", "status", "--format", "json"], check=True, capture_output=True)
        progress = json.loads(status.stdout)["recovery"]
        elapsed = time.monotonic() - started
        if progress:
            samples.append(Sample(elapsed, progress["bytes_left"], progress["seconds_left"]))
        elif samples:
            return Recovery(samples, elapsed)
        time.sleep(SAMPLE_INTERVAL_SECONDS)


def print_samples(recovery):
    print("  time MiB left  est. actual")
    for sample in recovery.samples:
        estimate = "-" if sample.estimated_seconds is None else round(sample.estimated_seconds)
        actual = recovery.get_seconds_left(sample)
        print(f"{sample.elapsed:4.0f} s {sample.bytes_left // MIB:8}  {estimate:>4}  {actual:5.0f}")


def compute_ratios(recovery):
    """Returns each estimate divided by the time that actually remained."""
    ratios = []
    for sample in recovery.samples:
        actual = recovery.get_seconds_left(sample)
        if sample.estimated_seconds and actual > IGNORED_FINAL_SECONDS:
            ratios.append(sample.estimated_seconds / actual)
    return ratios


def main():
    recovery = follow_recovery()
    print_samples(recovery)
    ratios = compute_ratios(recovery)
    if not ratios:
        sys.exit("recovery finished too quickly to evaluate the estimates; increase --objects")
    print(
        f"until {IGNORED_FINAL_SECONDS} s before the end, "
        f"the estimates were {min(ratios):.2f} to {max(ratios):.2f} times the actual remaining time"
    )
    if min(ratios) < RATIO_MIN or max(ratios) > RATIO_MAX:
        sys.exit(1)


if __name__ == "__main__":
    main()
