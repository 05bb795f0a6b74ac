# Shared by bench and soak. Runs scripts/$kind.d/NAME; without a name, lists the scripts, each described by its second line.

if [ $# -gt 0 ] && [[ $1 != -* ]]; then
    [ -x "$ROOT/scripts/$kind.d/$1" ] || fail "unknown name '$1'; available: $(ls "$ROOT/scripts/$kind.d" 2>/dev/null | tr '\n' ' ')"
    name=$1
    shift
    exec "$ROOT/scripts/$kind.d/$name" "$@"
fi

echo "usage: scripts/$kind NAME [ARGUMENTS]"
for script in "$ROOT/scripts/$kind.d"/*; do
    [ -x "$script" ] && printf '  %-13s %s\n' "$(basename "$script")" "$(sed -n '2s/^# *//p' "$script")"
done
[ $# -gt 0 ]
