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
}

# Disks belong to the group disk, as in the daemons' units.
as_cairn() { runuser -u cairn -g cairn -G disk -- "$@"; }
