# shellcheck shell=bash
# These functions run a Debian 12 virtual machine with systemd, Debian's kernel, the packages in DIR/packages, and three
# blank disks: DIR/disk1 is /dev/nvme0n2, and so on. Source this file after hosts.sh. The functions act on the directory
# in GUEST.
#   guest_create DIR [DEBIAN_PACKAGE]...; guest_boot [QEMU_OPTION]...; guest COMMAND; guest_power_off

need qemu-system-x86_64 qemu-system-x86
need_guest_kernel

# shellcheck disable=SC2153 # lib.sh sets ROOT.
GUEST_KERNEL=$ROOT/artifacts/guest-kernel
GUEST_SILENCE_SECONDS_MAX=900

# guest_add_cairn_package DIR SOURCE: copies Cairn's package from the directory SOURCE, or builds it if that is empty.
guest_add_cairn_package() {
    local destination=$1/packages source=$2
    mkdir -p "$destination"
    if [ -n "$source" ]; then
        cp "$source"/cairn_*.deb "$destination"
    else
        "$ROOT/scripts/package" deb --into "$destination"
    fi
}

# guest_install_packages ROOT [DEBIAN_PACKAGE]...: installs Cairn and other packages in a root file system.
guest_install_packages() {
    local root=$1
    shift
    cp -r "$GUEST_KERNEL/lib/modules" "$root/lib/"
    cp -r "$GUEST/packages" "$root/root/"
    cp /etc/resolv.conf /etc/hosts "$root/etc/"
    apt-config dump | grep '^Acquire::' >"$root/etc/apt/apt.conf" || true
    # shellcheck disable=SC2016 # The shell in the root file system expands these commands.
    chroot "$root" sh -ec 'apt-get update
        apt-get install -y --no-install-recommends /root/packages/cairn_*.deb kmod "$@"
        depmod "$(ls /lib/modules)"' sh "$@" >"$GUEST/install.log" 2>&1 ||
        fail "cannot create the guest: see $GUEST/install.log"
}

# guest_install_server ROOT: installs the service that runs commands. They arrive on the second serial port, as lines in
# base64. The service ends each reply with the line "exit STATUS", and sends one such line when it has started.
guest_install_server() {
    local root=$1
    cat >"$root/usr/local/sbin/serve" <<'END'
stty raw -echo
echo 'exit 0'
while read -r line; do
    bash -eo pipefail -c "$(base64 -d <<<"$line")" </dev/null 2>&1
    printf '\nexit %d\n' $?
done
END
    cat >"$root/etc/systemd/system/serve.service" <<'END'
[Unit]
Before=network-online.target
[Service]
ExecStartPre=ip address add 10.0.0.1/24 dev lo
ExecStart=sh -c 'exec bash /usr/local/sbin/serve <>/dev/ttyS1 >&0'
END
    ln -s ../serve.service "$root/etc/systemd/system/multi-user.target.wants/"
}

# guest_create DIR [DEBIAN_PACKAGE]...: creates the disks of a guest, and sets GUEST.
guest_create() {
    local root=$1/root
    GUEST=$1
    shift
    hosts_create_base
    cp -a "$HOSTS_BASE" "$root"
    guest_install_packages "$root" "$@"
    echo guest >"$root/etc/hostname"
    guest_install_server "$root"

    mkfs.ext4 -q -d "$root" "$GUEST/disk0" 3G >/dev/null
    rm -rf "$root"
    truncate -s 1200M "$GUEST"/disk{1,2,3}
    mkfifo "$GUEST"/serial.{in,out}
}

# guest_boot [QEMU_OPTION]...: boots the guest, and waits until it accepts commands.
# shellcheck disable=SC2120 # Not every suite passes options.
guest_boot() {
    local disks=()
    local number
    for number in 0 1 2 3; do
        disks+=(-drive "file=$GUEST/disk$number,format=raw,if=none,id=d$number" -device "nvme-ns,drive=d$number")
    done
    qemu-system-x86_64 -accel tcg -cpu max -smp 2 -m 2048 -display none -monitor none -nic none \
        -device nvme,serial=guest "${disks[@]}" -kernel "$GUEST_KERNEL"/boot/vmlinuz-* \
        -append 'root=/dev/nvme0n1 rw rootwait console=ttyS0 quiet mitigations=off' \
        -serial "file:$GUEST/console" -serial "pipe:$GUEST/serial" "$@" &
    echo $! >"$GUEST/pid"
    guest_read_reply boot
}

# guest COMMAND: runs a command in a new bash with errexit and pipefail, and prints its output. If the command fails, so
# does this function, and the output goes to standard error. A command that is negated with ! needs a call of its own,
# because errexit ignores it unless it comes last.
guest() {
    local encoded
    encoded=$(base64 -w0 <<<"$1")
    # Opening the pipe for both reading and writing does not block if the guest has exited.
    echo "$encoded" 1<>"$GUEST/serial.in"
    guest_read_reply "$1"
}

# guest_read_reply COMMAND: reads the reply to a command, and prints it without empty lines.
guest_read_reply() {
    local output=''
    local line
    while IFS= read -r -t $GUEST_SILENCE_SECONDS_MAX line; do
        if [[ $line =~ ^exit\ [0-9]+$ ]]; then
            break
        fi
        if [ -n "$line" ]; then
            output+=$line$'\n'
        fi
    done <>"$GUEST/serial.out"

    if [ "$line" != 'exit 0' ]; then
        printf 'failed in the guest: %s\n%s' "$1" "$output" >&2
        return 1
    fi
    printf %s "$output"
}

# guest_power_off: kills the guest if it is running.
guest_power_off() {
    local pid
    if [ ! -e "${GUEST:-}/pid" ]; then
        return 0
    fi

    pid=$(<"$GUEST/pid")
    # The redirection also hides the shell's report of the killed job.
    if kill -9 "$pid"; then
        wait "$pid" || true
    fi 2>/dev/null
    rm "$GUEST/pid"
}
