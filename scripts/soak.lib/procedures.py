"""Apply the guides' procedures in random order to packaged hosts, while a client writes. Requires root.

Each sequence of eight procedures starts with a new cluster. After each procedure, the cluster must be complete and
healthy, and have every acknowledged write. Together, the sequences contain every ordered pair of procedures as
neighbors. A failed sequence does not stop the run, and its logs are kept.

The hosts are containers. A power cut therefore does not lose the kernel's cache, and a stub takes the place of
dm-crypt. 'scripts/soak encryption' tests both in a virtual machine.
"""

import argparse
import itertools
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from random import Random

from procedures_cluster import PROCEDURES, Cluster
from procedures_hosts import SCRIPTS, Failure, Site, create_layer

SEQUENCE_LENGTH = 8
ALL_PAIRS = set(itertools.product(PROCEDURES, repeat=2))
DIAGNOSTICS = ["cairn status", "cairn health detail", "cairn osd tree", "cairn auth ls", "cairn log"]


def log(message):
    print(time.strftime("%T"), message, flush=True)


def parse_range(text):
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="scripts/soak hosts procedures", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="PROCEDURE", help=f"run only these: {', '.join(PROCEDURES)}")
    parser.add_argument("--seed", type=int, default=Random().randrange(10_000), help="default: a random one")
    parser.add_argument("--sequences", type=parse_range, metavar="N[-M]", help="run only these, counted from 1")
    parser.add_argument("--list", action="store_true", help="print the sequences, and run nothing")
    parser.add_argument("--packages", type=Path, metavar="DIR", help="use the Debian package in this directory")
    arguments = parser.parse_args()

    for name in arguments.names:
        if name not in PROCEDURES:
            parser.error(f"unknown procedure '{name}'")
    if arguments.names and arguments.sequences is not None:
        parser.error("specify either procedures or --sequences")
    return arguments


def draw_walk(random):
    """Returns a list of procedures in which each ordered pair occurs exactly once, by Hierholzer's algorithm."""
    unused_successors = {name: random.sample(list(PROCEDURES), len(PROCEDURES)) for name in PROCEDURES}
    path = [random.choice(list(PROCEDURES))]
    walk = []
    while path:
        successors = unused_successors[path[-1]]
        if successors:
            path.append(successors.pop())
        else:
            walk.insert(0, path.pop())
    return walk


def draw_sequences(seed):
    """Cuts a walk into sequences, each of which begins with the last procedure of the one before."""
    random = Random(seed)
    walk = draw_walk(random)
    sequences = []
    for start in range(0, len(walk) - 1, SEQUENCE_LENGTH - 1):
        sequence = walk[start : start + SEQUENCE_LENGTH]
        sequence += random.sample(list(PROCEDURES), SEQUENCE_LENGTH - len(sequence))
        sequences.append(sequence)
    return sequences


def find_pairs(sequences):
    return {pair for sequence in sequences for pair in itertools.pairwise(sequence)}


def select_sequences(arguments):
    """Returns the sequences to run, by their numbers."""
    if arguments.names:
        return {1: arguments.names}

    sequences = dict(enumerate(draw_sequences(arguments.seed), start=1))
    missing_pairs = ALL_PAIRS - find_pairs(sequences.values())
    if missing_pairs:
        sys.exit(f"the sequences lack these pairs: {sorted(missing_pairs)}")
    if arguments.sequences is None:
        return sequences

    if not arguments.sequences or not set(arguments.sequences) <= set(sequences):
        sys.exit(f"--sequences must be between 1 and {len(sequences)}")
    return {number: sequences[number] for number in arguments.sequences}


def run_step(cluster, name, step):
    started = time.monotonic()
    cluster.site.log(f"==== {name}")
    step(cluster)
    cluster.verify()
    log(f"  {name}: HEALTH_OK after {time.monotonic() - started:.0f} s, {cluster.writer.acknowledged} writes verified")


def log_diagnostics(host):
    if host.init_pid is None:
        return
    for command in DIAGNOSTICS:
        host.run(f"timeout 10 {command} 2>&1 || true")


def run_sequence(site, random, names):
    """Returns whether the sequence has passed."""
    cluster = Cluster(site, random)
    try:
        run_step(cluster, "install", Cluster.install)
        for name in names:
            run_step(cluster, name, PROCEDURES[name])
        cluster.admin.run("cairn scrub vms --deep")
        cluster.verify()
        return True
    except Failure as failure:
        log(f"  FAILED: {failure}")
        site.log(f"FAILED: {failure}")
        log_diagnostics(cluster.admin)
        return False
    finally:
        if cluster.writer:
            cluster.writer.stop()


def run_sequences(sequences, seed, work, packages):
    """Returns the numbers of the sequences that have failed. Their directories are kept."""
    layer = create_layer(work / "image", packages)
    failed = []
    for number, names in sequences.items():
        log(f"sequence {number}: {' '.join(names)}")
        site = Site(work / f"sequence-{number}", packages, layer)
        try:
            has_passed = run_sequence(site, Random(f"{seed} {number}"), names)
        finally:
            site.close()

        if has_passed:
            shutil.rmtree(site.directory)
        else:
            failed.append(number)
    shutil.rmtree(work / "image")
    return failed


def main():
    arguments = parse_arguments()
    sequences = select_sequences(arguments)
    log(f"seed {arguments.seed}")
    if arguments.list:
        for number, names in sequences.items():
            print(f"{number}: {' '.join(names)}")
        return

    # The hosts are stopped after a SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    work = Path(tempfile.mkdtemp(prefix="cairn-procedures-"))
    log(f"the logs are in {work}: see commands.log and */journal.log of each sequence")
    packages = (arguments.packages or work / "packages").resolve()
    if not arguments.packages:
        subprocess.run([SCRIPTS / "package", "deb", "--into", packages], check=True)

    failed = run_sequences(sequences, arguments.seed, work, packages)
    if failed:
        sys.exit(f"with seed {arguments.seed}, these sequences have failed: {failed}; their logs are in {work}")

    shutil.rmtree(work)
    count = sum(len(names) for names in sequences.values())
    log(f"{count} procedures passed, with {len(find_pairs(sequences.values()))} of the {len(ALL_PAIRS)} ordered pairs")


if __name__ == "__main__":
    main()
