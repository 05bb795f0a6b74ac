# shellcheck shell=bash
# These functions run minimal Debian 12 hosts with a real systemd. Source this file after lib.sh.
# Each host is a container over a shared base image. It has a network namespace on a common bridge (host 1 is
# 10.77.0.11), a file system at /srv/disk1 that is mounted late, and a blank device /dev/sdb.
#   hosts_setup DIR; host_create 1; host_boot 1; on 1 COMMAND; host_power_off 1; host_shut_down 1; hosts_teardown

need debootstrap debootstrap
need systemd-nspawn systemd-container
need ip iproute2
need losetup mount
need mkfs.ext4 e2fsprogs

HOSTS_BASE=$ROOT/artifacts/hosts/debian12
HOSTS_PACKAGES=systemd,systemd-sysv,dbus,iproute2,jq,procps,udev,cryptsetup-bin

# hosts_create_base: creates the base image, unless an earlier run has created one with all the packages.
hosts_create_base() {
    local staging=$HOSTS_BASE.new
    [ "$(id -u)" = 0 ] || fail "must be run as root to create containers"
    if [ -e "$HOSTS_BASE/usr/sbin/cryptsetup" ]; then
        return 0
    fi

    rm -rf "$staging"
    mkdir -p "$staging"
    debootstrap --variant=minbase --include="$HOSTS_PACKAGES" bookworm "$staging" >/dev/null ||
        fail "debootstrap failed: see $staging/debootstrap/debootstrap.log"
    rm -rf "$HOSTS_BASE"
    mv "$staging" "$HOSTS_BASE"
}

# hosts_setup DIR: creates the hosts' network. Their files will be in DIR, and they see DIR/packages as /packages.
hosts_setup() {
    HOSTS=$1
    HOSTS_NET=${HOSTS_NET:-cairn$$}
    hosts_create_base
    ip netns add "$HOSTS_NET"
    ip -n "$HOSTS_NET" link set lo up
    ip -n "$HOSTS_NET" link add br0 type bridge
    ip -n "$HOSTS_NET" link set br0 up
}

# host_create HOST [SIZE_OF_EACH_DISK]: creates the network and the disks of the host with this number.
host_create() {
    local host=$1 size=${2:-4G}
    local directory=$HOSTS/$host
    local namespace=$HOSTS_NET-$host
    local disk device
    mkdir -p "$directory/root"
    ip netns add "$namespace"
    ip -n "$namespace" link set lo up
    ip -n "$namespace" link add eth0 type veth peer name "p$host" netns "$HOSTS_NET"
    ip -n "$HOSTS_NET" link set "p$host" master br0 up
    host_set_network "$host" 10.77.0
    ip -n "$namespace" link set eth0 up

    for disk in a b; do
        truncate -s "$size" "$directory/$disk.img"
        if [ $disk = a ]; then
            mkfs.ext4 -q -m 0 "$directory/$disk.img"
        fi
        losetup -f --show "$directory/$disk.img" >"$directory/loop.$disk"
        # The device gets the permissions that udev gives disks.
        device=$(cat "$directory/loop.$disk")
        chgrp disk "$device"
        chmod 0660 "$device"
    done
    host_erase_system "$host"
}

# host_erase_system HOST: gives a stopped host a new system disk. Its other disks are kept.
host_erase_system() {
    local host=$1
    local directory=$HOSTS/$host
    local upper=$directory/up
    local units=$upper/etc/systemd/system
    if mountpoint -q "$directory/root"; then
        umount "$directory/root"
    fi
    rm -rf "$upper" "$directory/work"

    mkdir -p "$directory/work" "$units/local-fs.target.wants" "$upper/srv/disk1" "$upper/etc/apt/apt.conf.d"
    echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";' >"$upper/etc/apt/apt.conf.d/unattended"
    echo "host$host" >"$upper/etc/hostname"
    cat >"$units/srv-disk1.mount" <<'END'
[Unit]
Description=Disk 1
[Mount]
What=/dev/sda1
Where=/srv/disk1
Type=ext4
END
    ln -s ../srv-disk1.mount "$units/local-fs.target.wants/srv-disk1.mount"
}

# host_boot HOST [NSPAWN_OPTION]...: boots a host. It waits only for basic.target, because the OSDs may have to wait
# for other hosts. If the directory HOSTS_LAYER is set, the host has its files in addition to those of the base image.
host_boot() {
    local host=$1
    local directory=$HOSTS/$host
    local lower=${HOSTS_LAYER:+$HOSTS_LAYER:}$HOSTS_BASE
    shift
    if ! mountpoint -q "$directory/root"; then
        mount -t overlay overlay -o "lowerdir=$lower,upperdir=$directory/up,workdir=$directory/work" "$directory/root"
    fi
    setsid systemd-nspawn --quiet --boot --register=no --keep-unit --machine="host$host" --hostname="host$host" \
        --resolv-conf=off --network-namespace-path="/run/netns/$HOSTS_NET-$host" -D "$directory/root" \
        --bind-ro="$HOSTS/packages:/packages" \
        --bind="$(cat "$directory/loop.a"):/dev/sda1" --bind="$(cat "$directory/loop.b"):/dev/sdb" "$@" \
        </dev/null >"$directory/console" 2>&1 &
    echo $! >"$directory/nspawn.pid"

    for _ in $(seq 150); do
        if on "$host" systemctl is-active --quiet basic.target 2>/dev/null; then
            return 0
        fi
        sleep 0.2
    done
    fail "host$host did not boot; see $directory/console"
}

# host_init HOST: prints the process ID of the host's systemd.
host_init() {
    pgrep -P "$(cat "$HOSTS/$1/nspawn.pid")" | head -1
}

# on HOST COMMAND...: runs a command on a host, with a clean environment.
on() {
    local init
    init=$(host_init "$1") || return 1
    [ -n "$init" ] || return 1
    shift
    nsenter -t "$init" -m -u -i -n -p -- \
        env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TERM=dumb LANG=C.UTF-8 "$@"
}

# host_set_network HOST PREFIX: moves a host to the network PREFIX.0/24.
host_set_network() {
    local host=$1 prefix=$2
    ip -n "$HOSTS_NET-$host" addr flush dev eth0
    ip -n "$HOSTS_NET-$host" addr add "$prefix.1$host/24" dev eth0
}

# host_is_running HOST: succeeds if the host's container exists.
host_is_running() {
    kill -0 "$(cat "$HOSTS/$1/nspawn.pid" 2>/dev/null)" 2>/dev/null
}

# host_stop HOST SIGNAL: sends a signal to the host's systemd, and waits until the host has stopped.
host_stop() {
    local host=$1 signal=$2
    kill "-$signal" "$(host_init "$host")" || return 1
    for _ in $(seq 150); do
        if ! host_is_running "$host"; then
            return 0
        fi
        sleep 0.2
    done
    fail "host$host did not stop"
}

# host_power_off HOST: kills all processes of a host.
host_power_off() {
    host_stop "$1" KILL
}

# host_shut_down HOST: asks the host's systemd for a clean shutdown.
host_shut_down() {
    host_stop "$1" RTMIN+4
}

# hosts_teardown: stops all hosts, and removes their mounts, loop devices and networks.
hosts_teardown() {
    local directory host loop_file
    for directory in "$HOSTS"/[0-9]*; do
        if [ ! -d "$directory" ]; then
            continue
        fi
        host=$(basename "$directory")
        if host_is_running "$host"; then
            host_power_off "$host" || true
        fi
        if mountpoint -q "$directory/root"; then
            umount -l "$directory/root"
        fi
        for loop_file in "$directory"/loop.*; do
            losetup -d "$(cat "$loop_file")" || true
        done
        ip netns del "$HOSTS_NET-$host" || true
    done
    ip netns del "$HOSTS_NET" || true
}
