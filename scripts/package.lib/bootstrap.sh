# shellcheck shell=bash
# The scripts that set up and maintain a host source this file for their shared functions.

CONF=/etc/cairn/cairn.conf
TLS=/etc/cairn/tls

# A host that has joined with a token has only its own key.
if [ -z "${CAIRN_ID:-}" ] && [ ! -e "$TLS/client.admin.key" ] && [ -e "$TLS/client.$(hostname -s).key" ]; then
    CAIRN_ID=$(hostname -s)
    export CAIRN_ID
fi

# fail MESSAGE...: prints the arguments, separated by spaces, and exits with status 1.
fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

# Prints the comment at the top of the running script, from which its manual page is generated too.
print_help() {
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0"
}

require_root() {
    [ "$(id -u)" = 0 ] || fail "must be run as root"
}

# provision ARGUMENT...: replaces this script with the cairn command that does its work.
provision() {
    exec cairn --conf "$CONF" "$@"
}

# Stops the remaining units before the package is removed, unless that could take volumes away from their users.
stop_for_removal() {
    local attached
    attached=$(grep -hs '^cairn ' /sys/block/nbd*/backend | cut -d ' ' -f 2 | xargs) || true
    if [ -n "$attached" ]; then
        fail "cannot remove Cairn: volumes are attached to this host ($attached);" \
            "unmount them and run 'cairn volume detach'"
    fi
    if systemctl is-active --quiet cairn-nbd; then
        fail "cannot remove Cairn: cairn-nbd is running;" \
            "stop the virtual machines that use volumes, and run 'systemctl stop cairn-nbd'"
    fi
    if [ -n "$(systemctl list-units --plain --no-legend --state=running 'cairn-mon@*' 'cairn-osd@*')" ]; then
        fail "cannot remove Cairn: monitors or OSDs are running; run 'cairn host maintenance enter $(hostname -s)'" \
            "as an administrator to check that the cluster can do without them," \
            "and then 'systemctl stop cairn.target' on this host"
    fi
    systemctl stop 'cairn-*.service' 'cairn-*.socket' 'cairn-*.timer'
}
