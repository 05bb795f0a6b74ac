# Minimal Debian 12 hosts with a real systemd. Source this file. Each host is a container over a shared base image, with a network
# namespace on a common bridge (host 1 is 10.77.0.11), a file system at /srv/disk1 that is mounted late, and a blank device /dev/sdb.
#   hosts_setup DIR; host_create 1; host_boot 1; on 1 COMMAND; host_power_off 1; host_shut_down 1; hosts_teardown

need debootstrap debootstrap
need systemd-nspawn systemd-container
need ip iproute2
need losetup mount
need mkfs.ext4 e2fsprogs

hosts_create_base() {
    HOSTS_BASE=$ROOT/artifacts/hosts/debian12
    [ "$(id -u)" = 0 ] || fail "must be run as root to create containers"
    if [ ! -e "$HOSTS_BASE/etc/hostname" ]; then
        rm -rf "$HOSTS_BASE.new"
        mkdir -p "$HOSTS_BASE.new"
        debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,iproute2,procps,udev bookworm "$HOSTS_BASE.new" >/dev/null ||
            fail "debootstrap failed: see $HOSTS_BASE.new/debootstrap/debootstrap.log"
        rm -rf "$HOSTS_BASE"
        mv "$HOSTS_BASE.new" "$HOSTS_BASE"
    fi
}

hosts_setup() {
    HOSTS=$1 HOSTS_NET=${HOSTS_NET:-cairn$$}
    hosts_create_base
    ip netns add "$HOSTS_NET"
    ip -n "$HOSTS_NET" link set lo up
    ip -n "$HOSTS_NET" link add br0 type bridge
    ip -n "$HOSTS_NET" link set br0 up
}

# host_create NUMBER [SIZE_OF_EACH_DISK]
host_create() {
    local n=$1 size=${2:-4G} dir=$HOSTS/$1 net=$HOSTS_NET-$1 file
    mkdir -p "$dir/root"
    ip netns add "$net"
    ip -n "$net" link set lo up
    ip -n "$net" link add eth0 type veth peer name "p$n" netns "$HOSTS_NET"
    ip -n "$HOSTS_NET" link set "p$n" master br0 up
    host_set_network "$n" 10.77.0
    ip -n "$net" link set eth0 up
    for file in a b; do
        truncate -s "$size" "$dir/$file.img"
        [ $file = b ] || mkfs.ext4 -q -m 0 "$dir/$file.img"
        losetup -f --show "$dir/$file.img" >"$dir/loop.$file"
        # Set the permissions that udev gives disks.
        chgrp disk "$(cat "$dir/loop.$file")"
        chmod 0660 "$(cat "$dir/loop.$file")"
    done
    host_erase_system "$n"
}

# Gives a stopped host a new system disk. Its other disks are kept.
host_erase_system() {
    local n=$1 dir=$HOSTS/$1 units=$HOSTS/$1/up/etc/systemd/system
    ! mountpoint -q "$dir/root" || umount "$dir/root"
    rm -rf "$dir"/{up,work}
    mkdir -p "$dir/work" "$units/local-fs.target.wants" "$dir/up/srv/disk1" "$dir/up/etc/apt/apt.conf.d"
    echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";' >"$dir/up/etc/apt/apt.conf.d/unattended"
    echo "host$n" >"$dir/up/etc/hostname"
    printf '[Unit]\nDescription=Disk 1\n[Mount]\nWhat=/dev/sda1\nWhere=/srv/disk1\nType=ext4\n' >"$units/srv-disk1.mount"
    ln -s ../srv-disk1.mount "$units/local-fs.target.wants/srv-disk1.mount"
}

host_boot() {
    local n=$1 dir=$HOSTS/$1
    mountpoint -q "$dir/root" || mount -t overlay overlay -o "lowerdir=$HOSTS_BASE,upperdir=$dir/up,workdir=$dir/work" "$dir/root"
    setsid systemd-nspawn --quiet --boot --register=no --keep-unit --machine="host$n" --hostname="host$n" --resolv-conf=off \
        --network-namespace-path="/run/netns/$HOSTS_NET-$n" -D "$dir/root" --bind-ro="$HOSTS/packages:/packages" \
        --bind="$(cat "$dir/loop.a"):/dev/sda1" --bind="$(cat "$dir/loop.b"):/dev/sdb" </dev/null >"$dir/console" 2>&1 &
    echo $! >"$dir/nspawn.pid"
    for _ in $(seq 150); do
        ! on "$n" systemctl is-active --quiet basic.target 2>/dev/null || return 0 # OSDs may have to wait for other hosts.
        sleep 0.2
    done
    fail "host$n did not boot; see $dir/console"
}

host_init() { pgrep -P "$(cat "$HOSTS/$1/nspawn.pid")" | head -1; }

on() {
    local init
    init=$(host_init "$1") && [ -n "$init" ] || return 1
    shift
    nsenter -t "$init" -m -u -i -n -p -- \
        env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TERM=dumb LANG=C.UTF-8 "$@"
}

# host_set_network NUMBER PREFIX: moves a host to the network PREFIX.0/24.
host_set_network() { ip -n "$HOSTS_NET-$1" addr flush dev eth0 && ip -n "$HOSTS_NET-$1" addr add "$2.1$1/24" dev eth0; }

host_wait_stopped() {
    for _ in $(seq 150); do
        kill -0 "$(cat "$HOSTS/$1/nspawn.pid")" 2>/dev/null || return 0
        sleep 0.2
    done
    fail "host$1 did not stop"
}
host_power_off() { kill -9 "$(host_init "$1")" && host_wait_stopped "$1"; }
host_shut_down() { kill -RTMIN+4 "$(host_init "$1")" && host_wait_stopped "$1"; }

hosts_teardown() {
    local dir n
    for dir in "$HOSTS"/[0-9]*; do
        [ -d "$dir" ] || continue
        n=$(basename "$dir")
        ! kill -0 "$(cat "$dir/nspawn.pid" 2>/dev/null)" 2>/dev/null || host_power_off "$n" || true
        ! mountpoint -q "$dir/root" || umount -l "$dir/root"
        for loop in "$dir"/loop.*; do losetup -d "$(cat "$loop")" || true; done
        ip netns del "$HOSTS_NET-$n" || true
    done
    ip netns del "$HOSTS_NET" || true
}
