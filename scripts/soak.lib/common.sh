# shellcheck shell=bash
# These functions are shared by the suites in scripts/soak.d. Source this file after lib.sh.

# log MESSAGE...: prints a message with the time of day.
log() {
    echo "$(date +%T) $*"
}

# need_programs: builds the executables and sets CAIRN_PROGRAMS to their directory, unless it is already set.
need_programs() {
    if [ -z "${CAIRN_PROGRAMS:-}" ]; then
        "$ROOT/scripts/build" >&2
        export CAIRN_PROGRAMS=$BIN
    fi
}

# build_test_project NAME: builds a project in the directory tests, without analyzers.
build_test_project() {
    msbuild "$ROOT/tests/$1" -p:RunAnalyzers=false >&2
}

# test_executable NAME: prints the path of the executable that build_test_project builds.
test_executable() {
    echo "$ROOT/tests/$1/bin/Release/net11.0/$1"
}

# print_io_commands STOP_FILE: prints commands for qemu-io until the file exists. They write a pattern to scattered
# offsets in the first 32 MiB of a disk, and read each one back.
print_io_commands() {
    local stop_file=$1
    local count offset pattern
    for ((count = 0; ; count++)); do
        offset=$((count * 1237 % 8000 * 4))k
        pattern=$((count % 255 + 1))
        echo "write -P $pattern $offset 64k"
        echo "read -P $pattern $offset 64k"
        if [ -e "$stop_file" ]; then
            break
        fi
        sleep 0.1
    done
}
