# shellcheck shell=bash
# The scripts in this directory source this file for their shared variables and functions.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
TOOLS=$ROOT/artifacts/tools
NODE_VERSION_MIN=26
# shellcheck disable=SC2034 # The scripts that source this file use these variables.
{
    BIN=$ROOT/artifacts/bin
    TEST_BIN=$ROOT/artifacts/test-bin
    # These are the names of the links to the multi-call executable.
    DAEMONS=(cairn-mon cairn-osd cairn-nbd cairn-csi cairn-s3 cairn-backup cairn-web)
}

export DOTNET_CLI_TELEMETRY_OPTOUT=1
export DOTNET_NOLOGO=1
export DOTNET_SKIP_FIRST_TIME_EXPERIENCE=1
# MSBuild nodes that outlive a script would keep its output pipe open, and CI would wait for them.
export MSBUILDDISABLENODEREUSE=1
# Scripts build with exactly the packages in the lock files. After changing packages, run 'dotnet restore'.
export RestoreLockedMode=true

# fail MESSAGE...: prints the arguments, separated by spaces, and exits with status 1.
fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

# sudo_unless_root COMMAND...: runs the command as root.
sudo_unless_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo "$@"
    fi
}

# install_packages PACKAGE...: installs Debian packages.
install_packages() {
    command -v apt-get >/dev/null || fail "cannot install $*: apt-get is not available"
    local install=(env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@")
    # Another script may be installing packages at the same time.
    install+=(-o DPkg::Lock::Timeout=1800)

    echo "installing $*"
    if sudo_unless_root "${install[@]}" &>/dev/null; then
        return 0
    fi

    # The first attempt fails if the package lists are missing or outdated.
    sudo_unless_root apt-get update -qq >/dev/null || fail "cannot install $*"
    sudo_unless_root "${install[@]}" >/dev/null || fail "cannot install $*"
}

# need COMMAND PACKAGE [COMMAND PACKAGE]...: installs the Debian packages of the commands that are missing.
need() {
    local missing_packages=()
    while [ $# -gt 0 ]; do
        if ! command -v "$1" >/dev/null; then
            missing_packages+=("$2")
        fi
        shift 2
    done
    if [ ${#missing_packages[@]} -gt 0 ]; then
        install_packages "${missing_packages[@]}"
    fi
}

# Puts promtool, which checks metrics and alerts, on the PATH.
need_promtool() {
    local download_directory
    if command -v promtool >/dev/null; then
        return 0
    fi

    if [ ! -x "$TOOLS/promtool" ]; then
        echo "fetching promtool"
        mkdir -p "$TOOLS"
        download_directory=$(mktemp -d "$TOOLS/fetch.XXXXXX")
        if ! extract_promtool "$download_directory" &>/dev/null; then
            rm -rf "$download_directory"
            fail "cannot fetch promtool"
        fi
        rm -rf "$download_directory"
    fi
    export PATH=$PATH:$TOOLS
}

# extract_promtool DIRECTORY: downloads Debian's package into the directory, and moves only promtool to $TOOLS.
# Installing the package would start a server.
extract_promtool() (
    cd "$1" || exit
    if ! apt-get download -qq prometheus; then
        sudo_unless_root apt-get update -qq && apt-get download -qq prometheus
    fi
    dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x ./usr/bin/promtool
    mv usr/bin/promtool "$TOOLS"
)

# Installs PostgreSQL. The tests start their own server, so Debian's package is kept from creating and starting one.
need_postgresql() {
    local settings_file=/etc/postgresql-common/createcluster.d/cairn-tests.conf
    if compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null; then
        return 0
    fi
    echo 'create_main_cluster = false' | sudo_unless_root install -D -m 0644 /dev/stdin "$settings_file"
    install_packages postgresql
    sudo_unless_root rm "$settings_file"
}

# Unpacks Debian's cloud kernel into artifacts/guest-kernel. It is small and includes the NBD driver, which this host's
# kernel may lack.
need_guest_kernel() {
    local kernel_directory=$ROOT/artifacts/guest-kernel package
    if [ -e "$kernel_directory/boot" ]; then
        return 0
    fi
    mkdir -p "$kernel_directory"
    package=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p' | head -1)
    (
        cd "$kernel_directory" &&
            apt-get download -qq "$package" 2>/dev/null &&
            dpkg-deb -x ./*.deb . &&
            rm ./*.deb
    ) || fail "cannot download $package"
}

has_grpc_python() {
    /usr/bin/python3 -c 'import grpc, google.protobuf' 2>/dev/null &&
        command -v protoc >/dev/null &&
        [ -e /usr/include/google/protobuf/wrappers.proto ]
}

need_grpc_python() {
    if ! has_grpc_python; then
        install_packages python3-grpcio python3-protobuf protobuf-compiler libprotobuf-dev
    fi
}

# Debian's own Node.js is too old, so it is not installed automatically.
need_node() {
    local major_version
    major_version=$(node --print 'parseInt(process.versions.node)' 2>/dev/null) || major_version=0
    if [ "$major_version" -lt "$NODE_VERSION_MIN" ] || ! command -v npm >/dev/null; then
        fail "Node.js $NODE_VERSION_MIN or later, with npm, is not installed: see https://nodejs.org/en/download"
    fi
}

# Installs the packages of the Node.js samples in artifacts/node, unless those of the same lock file are already there.
need_grpc_node() {
    local node_directory=$ROOT/artifacts/node lock_file=$ROOT/docs/samples/package-lock.json
    need_node
    if cmp -s "$lock_file" "$node_directory/installed"; then
        return 0
    fi
    node "$ROOT/scripts/build.lib/install-packages.mjs" "$ROOT/docs/samples" "$node_directory" >/dev/null
    cp "$lock_file" "$node_directory/installed"
}

# Linking a native executable requires gcc (or clang), the C library's development files and objcopy.
has_linker() {
    local compiler
    command -v objcopy >/dev/null || return 1
    for compiler in clang gcc; do
        if echo 'int main(void) { return 0; }' | "$compiler" -x c - -lm -o /dev/null 2>/dev/null; then
            return 0
        fi
    done
    return 1
}

need_linker() {
    if ! has_linker; then
        install_packages gcc libc6-dev binutils
    fi
}

need_dotnet() {
    command -v dotnet >/dev/null || fail "the .NET 11 SDK is not installed: see https://dotnet.microsoft.com/download"
    dotnet --version &>/dev/null ||
        fail "no installed .NET SDK matches global.json: $(dotnet --list-sdks | tr '\n' ';')"
    # The build bundles the console's front end.
    need_node
}

# Compilers and tests run so briefly that much of their CPU time goes to the JIT compiler. These settings do not affect
# native executables.
tune_dotnet_for_short_runs() {
    export DOTNET_TieredPGO=0
    # A method is recompiled with full optimization after 4,096 calls instead of 30. The value is hexadecimal.
    export DOTNET_TC_CallCountThreshold=1000
    # With write-xor-execute, the runtime maps and unmaps memory for every method that it compiles.
    export DOTNET_EnableWriteXorExecute=0
}

# Most of what a test allocates is garbage once 128 MiB have been allocated. The runtime reads this hexadecimal setting
# only from the environment. Native executables read it too, so it is not for tests that start daemons.
collect_garbage_rarely() {
    export DOTNET_GCgen0size=8000000
}

# Prints the path of the library that is described in build.lib/huge-pages.c, and compiles it if necessary. It only
# saves time, so nothing is printed if there is no C compiler yet, or if LD_PRELOAD cannot express the path.
find_huge_page_library() {
    local source=$ROOT/scripts/build.lib/huge-pages.c library=$TOOLS/huge-pages.so
    if [[ $library == *[\ :]* ]]; then
        return 0
    fi

    if [ ! "$library" -nt "$source" ]; then
        has_linker && command -v cc >/dev/null || return 0
        mkdir -p "$TOOLS"
        cc -O2 -shared -fPIC "$source" -o "$library.$BASHPID"
        mv "$library.$BASHPID" "$library"
    fi
    echo "$library"
}

# Makes the compilers and the simulator about a tenth faster. It is not for tests that start daemons.
use_huge_pages() {
    LD_PRELOAD="$(find_huge_page_library) ${LD_PRELOAD-}"
    export LD_PRELOAD
    export GLIBC_TUNABLES=glibc.malloc.hugetlb=1
}

# msbuild PROJECT [ARGUMENT]...: restores and builds the Release configuration.
msbuild() (
    tune_dotnet_for_short_runs
    use_huge_pages
    export DOTNET_ThreadPool_UnfairSemaphoreSpinLimit=0
    # The compilers keep most of what they allocate, so a few large collections are cheapest: one for every 128 to
    # 256 MiB.
    export DOTNET_gcConcurrent=0
    export DOTNET_GCDynamicAdaptationMode=0
    export DOTNET_GCgen0size=10000000
    dotnet msbuild -restore -p:Configuration=Release -m -v:quiet -nologo -tl:off "$@"
)
