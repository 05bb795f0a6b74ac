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
        Option<string[]> sockets = new("--socket") { Description = "Listen on a Unix socket.", HelpName = "PATH" };
        Option<string[]> addresses = new("--listen")
        {
            Description = "Listen on a TCP address. Default: 127.0.0.1:10809. Addresses other than loopback require TLS.",
            HelpName = "ADDRESS:PORT",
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
            volumes, sockets, addresses, readOnly, shared,
        }.WithAction((cli, cancellationToken) =>
        {
            string conf = Path.GetFullPath(ClusterDiscovery.FindConfigFile(cli.ConfPath));
            string[] arguments =
            [
                "cairn-nbd", "--conf", conf, "--id", cli.Config.Entity.Id,
                .. (cli.Get(sockets) ?? []).SelectMany(static s => new[] { "--socket", s }),
                .. (cli.Get(addresses) ?? []).SelectMany(static a => new[] { "--listen", a }),
                .. cli.Get(readOnly) ? ["--read-only"] : Array.Empty<string>(),
                .. cli.Get(shared) ? ["--shared"] : Array.Empty<string>(),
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
