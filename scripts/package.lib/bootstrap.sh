# What cairn-bootstrap-mon and cairn-bootstrap-osd have in common; sourced, not run.

CONF=/etc/cairn/cairn.conf
TLS=/etc/cairn/tls

fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

# The user of the daemons, and the folders that they may write to.
prepare_host() {
    umask 022 # Daemons have to read what root makes here.
    install -d /etc/cairn
    # One at a time on a host: each writes the configuration as a whole.
    exec 9>/etc/cairn/.lock
    flock 9
    getent passwd cairn >/dev/null || useradd --system --home-dir /var/lib/cairn --no-create-home --shell /usr/sbin/nologin cairn
    install -d -o cairn -g cairn -m 0750 /var/lib/cairn /var/lib/cairn/mon /var/lib/cairn/osd
}

# Daemons read their configuration and their own keys; only root writes them. All other keys are those of who has them: the CA's is root's,
# and on a monitor's host the monitor's too.
own_conf() {
    local key
    chmod 0644 "$CONF" "$TLS"/*.crt
    chmod 0755 "$TLS"
    # Each key goes to its mode at once: a daemon of this host may be starting just now, and read its own.
    for key in "$TLS"/*.key; do
        [ -e "$key" ] || continue
        case ${key##*/} in
        mon.* | osd.*)
            chown root:cairn "$key"
            chmod 0640 "$key"
            ;;
        ca.key)
            if compgen -G '/var/lib/cairn/mon/mon.*' >/dev/null; then
                chown root:cairn "$key"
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
    hide_monitor_keys
}

# OSDs run as the same user as monitors. With a monitor's key, whoever takes over an OSD could become administrator.
hide_monitor_keys() {
    local key unit=/etc/systemd/system/cairn-osd@.service.d/monitor-keys.conf
    compgen -G "$TLS/mon.*.key" >/dev/null || return 0
    install -d "$(dirname "$unit")"
    {
        echo '[Service]'
        for key in "$TLS"/mon.*.key; do echo "InaccessiblePaths=-$key"; done
    } >"$unit"
}

# Disks belong to the group disk, as in the daemons' units.
as_cairn() { runuser -u cairn -g cairn -G disk -- "$@"; }

# option_of NAME OPTION: what the configuration's section of that daemon has.
option_of() { awk -v section="[$1]" -v option="$2" '/^\[/ { mine = $0 == section } mine && $1 == option { sub(/^[^=]*= */, ""); print }' "$CONF"; }

# forget_osd NUMBER: nothing on this host starts it any more, or tells of it. Its disk stays as it is.
forget_osd() {
    local folder=/var/lib/cairn/osd/osd.$1
    systemctl disable --now "cairn-osd@$1" 2>/dev/null || true # It may never have been enabled.
    rm -rf "/etc/systemd/system/cairn-osd@$1.service.d"
    rm -f /etc/systemd/system/*.wants/"cairn-osd@$1.service"
    [ ! -L "$folder/block" ] || rm -r "$folder" # Besides links it has only notes of the daemon.
    awk -v old="[osd.$1]" '/^\[/ { skip = $0 == old } !skip' "$CONF" >"$CONF.new"
    mv "$CONF.new" "$CONF"
    systemctl daemon-reload
}

# lasting_name DEVICE: after a reboot /dev/sdb may be another disk.
lasting_name() {
    local link
    for link in /dev/disk/by-id/*; do
        if [ "$link" -ef "$1" ]; then echo "$link"; return; fi
    done
    echo "$1"
}
