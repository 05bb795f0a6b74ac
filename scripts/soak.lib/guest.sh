# A Debian 12 virtual machine with systemd, Debian's kernel, the packages in DIR/packages, and three blank disks: DIR/disk1 is
# /dev/nvme0n2, and so on. Source this file after hosts.sh. The functions act on the directory in GUEST.
#   guest_create DIR [DEBIAN_PACKAGE]...; guest_boot [QEMU_OPTION]...; guest COMMAND; guest_power_off

need qemu-system-x86_64 qemu-system-x86
need_guest_kernel

guest_create() {
    local root=$1/root kernel=$ROOT/artifacts/guest-kernel disk
    GUEST=$1
    hosts_create_base
    cp -a "$HOSTS_BASE" "$root"
    cp -r "$kernel/lib/modules" "$root/lib/"
    cp -r "$GUEST/packages" "$root/root/"
    cp /etc/resolv.conf /etc/hosts "$root/etc/"
    apt-config dump | grep '^Acquire::' >"$root/etc/apt/apt.conf" || true
    chroot "$root" sh -c 'apt-get update && apt-get install -y --no-install-recommends /root/packages/cairn_*.deb kmod "$@" &&
        depmod "$(ls /lib/modules)"' sh "${@:2}" >"$GUEST/install.log" 2>&1 || fail "cannot create the guest: see $GUEST/install.log"
    echo guest >"$root/etc/hostname"
    # Commands arrive on the second serial port, as lines in base64.
    cat >"$root/usr/local/sbin/serve" <<'END'
stty raw -echo
echo 'exit 0'
while read -r line; do bash -eo pipefail -c "$(base64 -d <<<"$line")" </dev/null 2>&1; printf '\nexit %d\n' $?; done
END
    cat >"$root/etc/systemd/system/serve.service" <<'END'
[Unit]
Before=network-online.target
[Service]
ExecStartPre=ip address add 10.0.0.1/24 dev lo
ExecStart=sh -c 'exec bash /usr/local/sbin/serve <>/dev/ttyS1 >&0'
END
    ln -s ../serve.service "$root/etc/systemd/system/multi-user.target.wants/"
    mkfs.ext4 -q -d "$root" "$GUEST/disk0" 3G >/dev/null
    rm -rf "$root"
    for disk in 1 2 3; do truncate -s 1200M "$GUEST/disk$disk"; done
    mkfifo "$GUEST"/serial.{in,out}
}

guest_boot() {
    local disks=() n
    for n in 0 1 2 3; do disks+=(-drive "file=$GUEST/disk$n,format=raw,if=none,id=d$n" -device "nvme-ns,drive=d$n"); done
    qemu-system-x86_64 -accel tcg -cpu max -smp 2 -m 2048 -display none -monitor none -nic none -device nvme,serial=guest "${disks[@]}" \
        -kernel "$ROOT"/artifacts/guest-kernel/boot/vmlinuz-* -append 'root=/dev/nvme0n1 rw rootwait console=ttyS0 quiet mitigations=off' \
        -serial "file:$GUEST/console" -serial "pipe:$GUEST/serial" "$@" &
    echo $! >"$GUEST/pid"
    guest_read boot
}

# Runs a command in bash, and prints its output. If it fails, so does this function, and the output goes to standard error.
guest() {
    { base64 -w0 <<<"$1" && echo; } 1<>"$GUEST/serial.in"
    guest_read "$1"
}

guest_read() {
    local line output=''
    while IFS= read -r -t 900 line && [[ ! $line =~ ^exit\ [0-9]+$ ]]; do output+=${line:+$line$'\n'}; done <>"$GUEST/serial.out"
    [ "$line" = 'exit 0' ] || { printf 'failed in the guest: %s\n%s' "$1" "$output" >&2; return 1; }
    printf %s "$output"
}

guest_power_off() {
    [ ! -e "${GUEST:-}/pid" ] || { kill -9 "$(<"$GUEST/pid")" && wait "$(<"$GUEST/pid")" || true; rm "$GUEST/pid"; } 2>/dev/null
}
