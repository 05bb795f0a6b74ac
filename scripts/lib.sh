# Functions shared by the scripts in this directory. Source this file.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
BIN=$ROOT/artifacts/bin
TEST_BIN=$ROOT/artifacts/test-bin
TOOLS=$ROOT/artifacts/tools
# The names of the links to the multi-call executable.
DAEMONS=(cairn-mon cairn-osd cairn-nbd cairn-csi cairn-s3 cairn-backup cairn-web)

export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_SKIP_FIRST_TIME_EXPERIENCE=1
# MSBuild nodes that outlive a script keep its output pipe open, and CI waiting.
export MSBUILDDISABLENODEREUSE=1
# Scripts build with exactly the packages in the lock files. After changing packages, update those with 'dotnet restore'.
export RestoreLockedMode=true

fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

# install_packages PACKAGE...: installs Debian packages.
install_packages() {
    command -v apt-get >/dev/null || fail "cannot install $*: apt-get is not available"
    local sudo=() install=(env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@")
    # Another script may be installing packages at the same time.
    install+=(-o DPkg::Lock::Timeout=1800)
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    echo "installing $*"
    { "${sudo[@]}" "${install[@]}" 2>/dev/null || { "${sudo[@]}" apt-get update -qq && "${sudo[@]}" "${install[@]}"; }; } >/dev/null ||
        fail "cannot install $*"
}

# need COMMAND PACKAGE [COMMAND PACKAGE]...: installs the Debian packages of the commands that are missing.
need() {
    local missing=()
    while [ $# -gt 0 ]; do
        command -v "$1" >/dev/null || missing+=("$2")
        shift 2
    done
    [ ${#missing[@]} = 0 ] || install_packages "${missing[@]}"
}

# promtool checks metrics and alerts. Installing Debian's package would start a server, so only the tool is extracted.
need_promtool() {
    command -v promtool >/dev/null && return
    local work sudo=()
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    if [ ! -x "$TOOLS/promtool" ]; then
        echo "fetching promtool"
        mkdir -p "$TOOLS"
        work=$(mktemp -d "$TOOLS/fetch.XXXXXX")
        (
            cd "$work"
            apt-get download -qq prometheus || { "${sudo[@]}" apt-get update -qq && apt-get download -qq prometheus; }
            dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x ./usr/bin/promtool
            mv usr/bin/promtool "$TOOLS"
        ) >/dev/null 2>&1 || { rm -rf "$work"; fail "cannot fetch promtool"; }
        rm -rf "$work"
    fi
    export PATH=$PATH:$TOOLS
}

# The tests start their own server, so Debian's package is kept from creating and starting one.
need_postgresql() {
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null && return
    local setting=/etc/postgresql-common/createcluster.d/cairn-tests.conf sudo=()
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    echo 'create_main_cluster = false' | "${sudo[@]}" install -D -m 0644 /dev/stdin "$setting"
    install_packages postgresql
    "${sudo[@]}" rm "$setting"
}

# Debian's cloud kernel is small and includes the NBD driver, which this host's kernel may lack.
need_guest_kernel() {
    local kernel=$ROOT/artifacts/guest-kernel package
    [ ! -e "$kernel/boot" ] || return 0
    mkdir -p "$kernel"
    package=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p' | head -1)
    (cd "$kernel" && apt-get download -qq "$package" 2>/dev/null && dpkg-deb -x ./*.deb . && rm ./*.deb) || fail "cannot download $package"
}

need_grpc_python() {
    /usr/bin/python3 -c 'import grpc, google.protobuf' 2>/dev/null && command -v protoc >/dev/null &&
        [ -e /usr/include/google/protobuf/wrappers.proto ] ||
        install_packages python3-grpcio python3-protobuf protobuf-compiler libprotobuf-dev
}

# Installs the packages of the Node.js samples in artifacts/node.
need_grpc_node() {
    need node nodejs npm npm
    local into=$ROOT/artifacts/node
    cmp -s "$ROOT/docs/samples/package-lock.json" "$into/installed" && return
    node "$ROOT/scripts/build.lib/install-packages.mjs" "$ROOT/docs/samples" "$into" >/dev/null
    cp "$ROOT/docs/samples/package-lock.json" "$into/installed"
}

# Linking a native executable requires gcc (or clang), the C library's development files and objcopy.
need_linker() {
    local compiler
    for compiler in clang gcc; do
        command -v objcopy >/dev/null || break
        if echo 'int main(void) { return 0; }' | "$compiler" -x c - -lm -o /dev/null 2>/dev/null; then return; fi
    done
    install_packages gcc libc6-dev binutils
}

need_dotnet() {
    command -v dotnet >/dev/null || fail "the .NET 10 SDK is not installed: see https://dotnet.microsoft.com/download"
    dotnet --version >/dev/null 2>&1 || fail "no installed .NET SDK matches global.json: $(dotnet --list-sdks | tr '\n' ';')"
    need node nodejs npm npm # The build bundles the console's front end.
}

# Compilers and tests run so briefly that much of their CPU time goes to the JIT compiler. These settings do not affect native executables.
tune_dotnet_for_short_runs() {
    export DOTNET_TieredPGO=0
    # A method is recompiled with full optimization after 4,096 calls instead of 30. The value is hexadecimal.
    export DOTNET_TC_CallCountThreshold=1000
    # Otherwise the runtime maps and unmaps memory for every method that it compiles.
    export DOTNET_EnableWriteXorExecute=0
}

# Most of what a test allocates is garbage once 128 MiB have been allocated. The runtime reads this hexadecimal setting only from the
# environment. Native executables read it too, so it is not for tests that start daemons.
collect_garbage_rarely() { export DOTNET_GCgen0size=8000000; }

# msbuild PROJECT [ARGUMENT]...: restores and builds the Release configuration.
msbuild() (
    tune_dotnet_for_short_runs
    # The compilers keep most of what they allocate, so a few large collections are cheapest: one for every 128 to 256 MiB.
    export DOTNET_gcConcurrent=0 DOTNET_GCDynamicAdaptationMode=0 DOTNET_GCgen0size=10000000
    dotnet msbuild -restore -p:Configuration=Release -m -v:quiet -nologo -tl:off "$@"
)
