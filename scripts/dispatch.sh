# shellcheck shell=bash
# scripts/bench and scripts/soak source this file after lib.sh.

# dispatch KIND [NAME [ARGUMENT]...]: replaces this process with scripts/KIND.d/NAME.
# With an option such as --help in place of the name, it lists the scripts. Without arguments, it lists them and fails.
dispatch() {
    local kind=$1
    local directory=$ROOT/scripts/$kind.d
    shift

    if [ $# = 0 ]; then
        print_usage "$kind"
        return 1
    fi
    if [[ $1 == -* ]]; then
        print_usage "$kind"
        return 0
    fi

    local name=$1
    shift
    [ -x "$directory/$name" ] || fail "unknown name '$name'; available: $(cd "$directory" && printf '%s ' *)"
    exec "$directory/$name" "$@"
}

# print_usage KIND: lists the scripts in scripts/KIND.d, each of which is described by its second line.
print_usage() {
    local kind=$1 script
    echo "usage: scripts/$kind NAME [ARGUMENTS]"
    for script in "$ROOT/scripts/$kind.d"/*; do
        if [ -x "$script" ]; then
            printf '  %-13s %s\n' "$(basename "$script")" "$(sed -n '2s/^# *//p' "$script")"
        fi
    done
}
