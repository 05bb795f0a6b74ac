using System.CommandLine;
using System.Runtime.InteropServices;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Linux;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume serve`: replaces this process with `cairn-nbd`, for the selected cluster.</summary>
internal static class VolumeServeCommand
{
    public static Command Create()
    {
        Argument<string[]> volumes = new("volume")
        {
            Description = "Volumes to export, as POOL/NAME or POOL/NAME:shared. Default: all volumes in all pools.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        Option<string[]> sockets = new("--socket")
        {
            Description = "Listen on a Unix socket. Can be repeated. Default: /run/cairn.sock for root, "
                + "and $XDG_RUNTIME_DIR/cairn.sock or ~/.cairn.sock for other users.",
            HelpName = "PATH",
        };
        Option<string[]> addresses = new("--listen")
        {
            Description = "Listen on a TCP address, such as 10.0.0.1:10809. Clients must use TLS.",
            HelpName = "ADDRESS:PORT",
        };
        Option<bool> tls = new("--tls") { Description = "Require TLS for local clients as well." };
        Option<bool> allowAllLocalUsers = new("--allow-all-local-users")
        {
            Description = "Accept plain TCP on loopback addresses. Every local user can then read and write all exported volumes.",
        };
        Option<bool> readOnly = new("--read-only") { Description = "Export the volumes read-only." };
        Option<bool> shared = new("--shared")
        {
            Description =
                "Allow concurrent writes from other hosts that also open the volumes as shared. "
                + "A client can request shared access to a single volume with the export name POOL/NAME:shared.",
        };
        return new Command("serve", "Run an NBD server that exports volumes, for example to QEMU.")
        {
            volumes, sockets, addresses, tls, allowAllLocalUsers, readOnly, shared,
        }.WithAction((cli, cancellationToken) =>
        {
            string conf = Path.GetFullPath(ClusterDiscovery.FindConfigFile(cli.ConfPath));
            string[] arguments =
            [
                "cairn-nbd", "--conf", conf, "--id", cli.Config.Entity.Id,
                .. cli.IsJson ? (string[])["--json"] : [],
                .. (cli.Get(GlobalOptions.Set) ?? []).SelectMany(static s => new[] { "--set", s }),
                .. (cli.Get(sockets) ?? []).SelectMany(static s => new[] { "--socket", s }),
                .. (cli.Get(addresses) ?? []).SelectMany(static a => new[] { "--listen", a }),
                .. new[] { tls, allowAllLocalUsers, readOnly, shared }.Where(flag => cli.Get(flag)).Select(static flag => flag.Name),
                .. cli.Get(volumes),
            ];
            cancellationToken.ThrowIfCancellationRequested();
            string executable = Dev.DaemonProcessRunner.FindExecutable("cairn-nbd");
            _ = Libc.execv(executable, [.. arguments, null]);
            throw new CliException(
                ErrorCode.ProgramFailed, $"cannot run {executable}: {Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())}");
        });
    }
}
