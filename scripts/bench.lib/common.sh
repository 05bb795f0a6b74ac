# shellcheck shell=bash
# Functions shared by the benchmarks that are shell scripts. Source this file instead of lib.sh.
# shellcheck source=../lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

BENCHMARKS_PROJECT=$ROOT/tests/Cairn.Benchmarks
# shellcheck disable=SC2034 # The benchmarks use it.
BENCHMARKS_ASSEMBLY=$BENCHMARKS_PROJECT/bin/Release/net11.0/Cairn.Benchmarks.dll

# build_benchmarks: builds BENCHMARKS_ASSEMBLY.
build_benchmarks() {
    dotnet build -c Release "$BENCHMARKS_PROJECT" -v q -clp:NoSummary || fail "cannot build the benchmarks"
}

# find_or_build_programs DIR: sets programs to the directory of the executables. If DIR is empty, builds this tree.
find_or_build_programs() {
    programs=$1
    if [ -z "$programs" ]; then
        "$ROOT/scripts/build"
        programs=$BIN
    fi
}

# put_programs_on_path: sets programs to CAIRN_PROGRAMS, or else to a build of this tree, and adds it to PATH.
put_programs_on_path() {
    programs=${CAIRN_PROGRAMS:-$BIN}
    if [ "$programs" = "$BIN" ]; then
        "$ROOT/scripts/build"
    fi
    export PATH=$programs:$PATH
}

# create_work_directory: sets work to a new directory, and directs cairn to a cluster in $work/cluster.
create_work_directory() {
    work=$(mktemp -d)
    export CAIRN_CONF=$work/cluster/cairn.conf
    export XDG_STATE_HOME=$work
}

# remove_work_directory: kills the cluster if it is running, and removes the directory.
remove_work_directory() {
    "$programs/cairn" dev kill all --dir "$work/cluster" >/dev/null 2>&1 || true
    rm -rf "$work"
}

# kill_if_started SIGNAL PID: signals a background process, which may have exited. An empty PID is ignored.
kill_if_started() {
    if [ -n "$2" ]; then
        kill -s "$1" "$2" 2>/dev/null || true
    fi
}

# calculate EXPRESSION: prints the value of a floating-point expression.
calculate() {
    awk "BEGIN { print $1 }"
}
