# shellcheck shell=bash
# The scripts that set up and maintain a host source this file for their shared functions.

CONF=/etc/cairn/cairn.conf
TLS=/etc/cairn/tls
RECOVERY_KEY=/etc/cairn/recovery.key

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

# cairn_json ARGUMENT...: runs cairn, and prints its result as JSON. Its errors are printed as they are without JSON.
cairn_json() {
    cairn_json_with_error_format 'cairn: \(.message) [\(.code)]' "$@"
}

# cairn_json_with_error_format FORMAT ARGUMENT...: is like cairn_json. FORMAT is the content of a jq string.
# Errors are in JSON too, so standard error passes through jq, while descriptor 3 carries the result past it. Lines that
# are not JSON objects, such as warnings, are not changed.
cairn_json_with_error_format() {
    local format=$1
    shift
    {
        cairn --conf "$CONF" "$@" --format json 2>&1 >&3 |
            jq --raw-input --raw-output --unbuffered "(fromjson? | objects | \"$format\") // ." >&2
    } 3>&1
}

# lacks_recovery_key SETTINGS: succeeds if the cluster has no recovery key, according to the JSON output of
# 'cairn encryption status'.
lacks_recovery_key() {
    [ "$(jq -r .recovery_key <<<"$1")" = none ]
}

# Locks the host until the script exits, and creates the daemons' users and data directories.
prepare_host() {
    # The daemons must be able to read the files that root creates here.
    umask 022
    install -d /etc/cairn

    # Only one script may run on a host at a time, because each rewrites the entire configuration file.
    exec 9>/etc/cairn/.lock
    flock 9

    create_users
}

# Creates one user for OSDs and one for monitors, and their data directories. This also converts a host on which both
# ran as the user cairn, without disturbing running daemons.
create_users() {
    local user
    for user in cairn cairn-mon; do
        if ! getent group "$user" >/dev/null; then
            groupadd --system "$user"
        fi
        if ! getent passwd "$user" >/dev/null; then
            useradd --system --gid "$user" --home-dir /var/lib/cairn --no-create-home --shell /usr/sbin/nologin "$user"
        fi
    done

    # If this directory belonged to the OSDs' user, a compromised OSD could replace the monitors' data. The mode is
    # changed before the owner, because running daemons would otherwise be locked out for a moment, and stop.
    mkdir -p /var/lib/cairn
    chmod 0755 /var/lib/cairn
    chown root:root /var/lib/cairn

    if [ ! -e /var/lib/cairn/mon ]; then
        mkdir -m 0750 /var/lib/cairn/mon && chown -h cairn-mon:cairn-mon /var/lib/cairn/mon
    fi
    if [ ! -e /var/lib/cairn/osd ]; then
        mkdir -m 0750 /var/lib/cairn/osd && chown -h cairn:cairn /var/lib/cairn/osd
    fi
}

# The daemons can read their configuration and their own keys, but only root can write them. All other keys are private
# to their owner. The CA key belongs to root; on a monitor host, the monitor can read it too. OSDs are not in the group
# cairn-mon, because with a monitor's key, a compromised OSD could gain administrator access.
set_conf_permissions() {
    local key
    chmod 0644 "$CONF" "$TLS"/*.crt
    chmod 0755 "$TLS"

    # Each key is set directly to its final mode, because a daemon on this host may be starting and reading its key.
    for key in "$TLS"/*.key; do
        [ -e "$key" ] || continue
        case ${key##*/} in
            mon.*)
                share_key_with_group "$key" cairn-mon
                ;;
            osd.*)
                share_key_with_group "$key" cairn
                ;;
            ca.key)
                if is_monitor_host; then
                    share_key_with_group "$key" cairn-mon
                else
                    chown root:root "$key"
                    chmod 0600 "$key"
                fi
                ;;
            *)
                chmod 0600 "$key"
                ;;
        esac
    done
}

# share_key_with_group FILE GROUP: gives the key to root, and lets the group read it.
share_key_with_group() {
    local key=$1 group=$2
    chown "root:$group" "$key"
    chmod 0640 "$key"
}

is_monitor_host() {
    compgen -G '/var/lib/cairn/mon/mon.*' >/dev/null
}

# Makes the configuration durable before a daemon depends on it. After a power cut, a new file could otherwise be empty.
sync_config() {
    sync -f /etc/cairn /var/lib/cairn
}

# as_cairn COMMAND...: runs a command as the OSDs' user. Like their units, it adds the group that owns block devices.
as_cairn() {
    runuser -u cairn -g cairn -G disk -- "$@"
}

# as_monitor COMMAND...: runs a command as the monitors' user.
as_monitor() {
    runuser -u cairn-mon -- "$@"
}

# get_option SECTION OPTION: prints an option from a section of the configuration file, such as 'osd.3'.
get_option() {
    awk -v section="[$1]" -v option="$2" '
        /^\[/ { in_section = ($0 == section) }
        in_section && $1 == option {
            sub(/^[^=]*= */, "")
            print
        }' "$CONF"
}

# print_without_section SECTION FILE: prints a configuration file, except for one of its sections.
print_without_section() {
    awk -v section="[$1]" '
        /^\[/ { in_section = ($0 == section) }
        !in_section { print }' "$2"
}

# list_addresses [-4|-6]: prints this host's IP addresses, except for loopback and link-local ones.
list_addresses() {
    ip -o "$@" address show scope global | awk '{ sub("/.*", "", $4); print $4 }'
}

# bracket_ipv6 ADDRESS: prints an IP address in the form to which a port can be appended.
bracket_ipv6() {
    if [[ $1 == *:* ]]; then
        echo "[$1]"
    else
        echo "$1"
    fi
}

# Prints the address from which this host reaches the monitors.
find_address() {
    local endpoint monitor_address
    endpoint=$(sed -nE 's/^ *mon_host *= *([^,]+).*/\1/p' "$CONF" | head -1)

    # The command 'ip' accepts neither the port nor the brackets around an IPv6 address.
    monitor_address=${endpoint%:*}
    monitor_address=${monitor_address//[\[\]]/}

    ip -o route get "$monitor_address" 2>/dev/null | sed -nE 's/.* src ([^ ]+).*/\1/p' | grep . ||
        fail "cannot determine this host's address on the monitors' network; specify --address"
}

create_recovery_key() {
    cairn --conf "$CONF" encryption recovery-key create "$RECOVERY_KEY" >/dev/null ||
        fail "the cluster needs a recovery key; run 'cairn encryption recovery-key create FILE' as the administrator"
    echo "The recovery key is in $RECOVERY_KEY. If all monitors are lost, encrypted disks cannot be read without it." \
        "Store it outside the"
    echo "cluster, run 'cairn encryption recovery-key confirm' with that copy, and delete the file," \
        "because it unlocks every disk."
}

# is_encrypted_osd ID: succeeds if the configuration file says that the OSD is encrypted.
is_encrypted_osd() {
    [ -n "$(get_option "osd.$1" osd_luks_block)" ]
}

# lock_osd ID: stops an OSD if it is encrypted, and locks its disks. The OSD must still be in the configuration file.
lock_osd() {
    local id=$1
    if is_encrypted_osd "$id"; then
        systemctl stop "cairn-osd@$id" "cairn-unlock@$id"
        cairn-osd lock --id "$id" --conf "$CONF"
    fi
}

# remove_osd_config ID: disables the OSD and removes it from this host's configuration. Its disk is not modified.
remove_osd_config() {
    local id=$1
    local directory=/var/lib/cairn/osd/osd.$id
    lock_osd "$id"

    # These commands fail if the unit has never been enabled.
    systemctl disable --now "cairn-osd@$id" 2>/dev/null || true
    systemctl reset-failed "cairn-osd@$id" 2>/dev/null || true
    rm -rf "/etc/systemd/system/cairn-osd@$id.service.d"
    rm -f /etc/systemd/system/*.wants/"cairn-osd@$id.service"

    # The directory of an OSD on a block device contains only links and the daemon's status files.
    if [ -L "$directory/block" ]; then
        rm -r "$directory"
    fi

    print_without_section "osd.$id" "$CONF" >"$CONF.new"
    mv "$CONF.new" "$CONF"
    systemctl daemon-reload
}

# get_persistent_name DEVICE: prints a stable path for the device. After a reboot, /dev/sdb may be a different disk.
get_persistent_name() {
    local device=$1 link
    for link in /dev/disk/by-id/*; do
        if [ "$link" -ef "$device" ] && ! is_ambiguous_nvme_link "$link"; then
            echo "$link"
            return
        fi
    done
    echo "$device"
}

# is_ambiguous_nvme_link LINK: succeeds for a link nvme-MODEL_SERIAL, which moves between the namespaces of a drive.
# Each namespace also has a stable link that ends with its number.
is_ambiguous_nvme_link() {
    local link=$1
    [[ $link == */nvme-* && -n $(compgen -G "${link}_[0-9]*") ]]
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
