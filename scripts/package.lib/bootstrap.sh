# Functions shared by the scripts that set up and maintain a host. Source this file.

CONF=/etc/cairn/cairn.conf
TLS=/etc/cairn/tls
RECOVERY_KEY=/etc/cairn/recovery.key

# A host that has joined with a token has only its own key.
if [ -z "${CAIRN_ID:-}" ] && [ ! -e "$TLS/client.admin.key" ] && [ -e "$TLS/client.$(hostname -s).key" ]; then
    CAIRN_ID=$(hostname -s)
    export CAIRN_ID
fi

fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

# Creates the daemons' user and data directories.
prepare_host() {
    umask 022 # The daemons must be able to read the files that root creates here.
    install -d /etc/cairn
    # Allow only one script per host at a time, because each rewrites the entire configuration file.
    exec 9>/etc/cairn/.lock
    flock 9
    create_users
}

# Creates one user for OSDs and one for monitors. Also converts a host on which both ran as cairn, without disturbing running daemons.
create_users() {
    local user
    for user in cairn cairn-mon; do
        getent group $user >/dev/null || groupadd --system $user
        getent passwd $user >/dev/null ||
            useradd --system --gid $user --home-dir /var/lib/cairn --no-create-home --shell /usr/sbin/nologin $user
    done
    # If this directory belonged to the OSDs' user, a compromised OSD could replace the monitors' data.
    mkdir -p /var/lib/cairn
    chmod 0755 /var/lib/cairn # This comes first, or running daemons would be locked out for a moment, and stop.
    chown root:root /var/lib/cairn
    [ -e /var/lib/cairn/mon ] || { mkdir -m 0750 /var/lib/cairn/mon && chown -h cairn-mon:cairn-mon /var/lib/cairn/mon; }
    [ -e /var/lib/cairn/osd ] || { mkdir -m 0750 /var/lib/cairn/osd && chown -h cairn:cairn /var/lib/cairn/osd; }
}

# The daemons can read their configuration and their own keys, but only root can write them. All other keys are private to their owner.
# The CA key belongs to root; on a monitor host, the monitor can read it too. OSDs are not in the group cairn-mon, because with a
# monitor's key, a compromised OSD could gain administrator access.
set_conf_permissions() {
    local key
    chmod 0644 "$CONF" "$TLS"/*.crt
    chmod 0755 "$TLS"
    # Set each key directly to its final mode: a daemon on this host may be starting and reading its key.
    for key in "$TLS"/*.key; do
        [ -e "$key" ] || continue
        case ${key##*/} in
        mon.*)
            chown root:cairn-mon "$key"
            chmod 0640 "$key"
            ;;
        osd.*)
            chown root:cairn "$key"
            chmod 0640 "$key"
            ;;
        ca.key)
            if compgen -G '/var/lib/cairn/mon/mon.*' >/dev/null; then
                chown root:cairn-mon "$key"
                chmod 0640 "$key"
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

# Makes the configuration durable before a daemon depends on it. After a power cut, a new file could otherwise be empty.
sync_config() { sync -f /etc/cairn /var/lib/cairn; }

# Runs a command as the daemons' user. Like their units, adds the group 'disk', which owns block devices.
as_cairn() { runuser -u cairn -g cairn -G disk -- "$@"; }
as_monitor() { runuser -u cairn-mon -- "$@"; }

# get_option NAME OPTION: prints an option from the daemon's section of the configuration file.
get_option() {
    awk -v section="[$1]" -v option="$2" '/^\[/ { mine = $0 == section } mine && $1 == option { sub(/^[^=]*= */, ""); print }' "$CONF"
}

# list_addresses [-4|-6]: prints this host's IP addresses, except for loopback and link-local ones.
list_addresses() { ip -o "$@" address show scope global | awk '{ sub("/.*", "", $4); print $4 }'; }

# Prints the address from which this host reaches the monitors.
find_address() {
    local monitor
    monitor=$(sed -nE 's/^ *mon_host *= *([^,]+).*/\1/p' "$CONF" | head -1)
    monitor=${monitor%:*}
    ip -o route get "${monitor//[\[\]]/}" 2>/dev/null | sed -nE 's/.* src ([^ ]+).*/\1/p' | grep . ||
        fail "cannot determine this host's address on the monitors' network; specify --address"
}

create_recovery_key() {
    cairn --conf "$CONF" encryption recovery-key create $RECOVERY_KEY >/dev/null ||
        fail "the cluster needs a recovery key; run 'cairn encryption recovery-key create FILE' as the administrator"
    echo "The recovery key is in $RECOVERY_KEY. If all monitors are lost, encrypted disks cannot be read without it. Store it outside the"
    echo "cluster, run 'cairn encryption recovery-key confirm' with that copy, and delete the file, because it unlocks every disk."
}

# lock_osd ID: stops an OSD if it is encrypted, and locks its disks. That needs its section in the configuration file.
lock_osd() {
    [ -n "$(get_option "osd.$1" osd_luks_block)" ] || return 0
    systemctl stop "cairn-osd@$1" "cairn-unlock@$1"
    cairn-osd lock --id "$1" --conf "$CONF"
}

# remove_osd_config ID: disables the OSD and removes it from this host's configuration. Its disk is not modified.
remove_osd_config() {
    local directory=/var/lib/cairn/osd/osd.$1
    lock_osd "$1"
    systemctl disable --now "cairn-osd@$1" 2>/dev/null || true # It may never have been enabled.
    systemctl reset-failed "cairn-osd@$1" 2>/dev/null || true
    rm -rf "/etc/systemd/system/cairn-osd@$1.service.d"
    rm -f /etc/systemd/system/*.wants/"cairn-osd@$1.service"
    [ ! -L "$directory/block" ] || rm -r "$directory" # It contains only links and the daemon's status files.
    awk -v old="[osd.$1]" '/^\[/ { skip = $0 == old } !skip' "$CONF" >"$CONF.new"
    mv "$CONF.new" "$CONF"
    systemctl daemon-reload
}

# get_persistent_name DEVICE: prints a stable path for the device. After a reboot, /dev/sdb may be a different disk.
get_persistent_name() {
    local link
    for link in /dev/disk/by-id/*; do
        # The link nvme-MODEL_SERIAL moves between the namespaces of a drive. Each of them also has a link with its number.
        if [ "$link" -ef "$1" ] && [[ $link != */nvme-* || -z $(compgen -G "${link}_[0-9]*") ]]; then echo "$link"; return; fi
    done
    echo "$1"
}

# Stops the remaining units before the package is removed, unless that could take volumes away from their users.
stop_for_removal() {
    local attached
    attached=$(grep -hs '^cairn ' /sys/block/nbd*/backend | cut -d ' ' -f 2 | xargs) || true
    [ -z "$attached" ] ||
        fail "cannot remove Cairn: volumes are attached to this host ($attached); unmount them and run 'cairn volume detach'"
    ! systemctl is-active --quiet cairn-nbd ||
        fail "cannot remove Cairn: cairn-nbd is running; stop the virtual machines that use volumes, and run 'systemctl stop cairn-nbd'"
    [ -z "$(systemctl list-units --plain --no-legend --state=running 'cairn-mon@*' 'cairn-osd@*')" ] ||
        fail "cannot remove Cairn: monitors or OSDs are running; run 'cairn host maintenance enter $(hostname -s)' as an" \
            "administrator to check that the cluster can do without them, and then 'systemctl stop cairn.target' on this host"
    systemctl stop 'cairn-*.service' 'cairn-*.socket'
}
