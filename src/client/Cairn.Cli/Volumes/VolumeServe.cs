using System.CommandLine;
using System.Runtime.InteropServices;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Linux;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume serve`: replaces this process with `cairn-nbd`, for the selected cluster.</summary>
internal static class VolumeServe
{
    public static Command Create()
    {
        Argument<string[]> volumes = new("volume")
        {
            Description = "Only these: POOL/NAME, or POOL/NAME:shared. Else all of all pools.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        Option<string[]> sockets = new("--socket") { Description = "Listen on a Unix socket.", HelpName = "PATH" };
        Option<string[]> addresses = new("--listen")
        {
            Description = "Listen on an address. Default 127.0.0.1:10809. Others than loopback need TLS.",
            HelpName = "ADDRESS:PORT",
        };
        Option<bool> readOnly = new("--read-only") { Description = "Nobody may write." };
        Option<bool> shared = new("--shared")
        {
            Description = "Other hosts may write the volumes at the same time, if they share them too. "
                + "A client can ask for one so by the name POOL/NAME:shared.",
        };
        return new Command("serve", "Serves volumes over NBD, to qemu for example, until it is stopped.")
        {
            volumes, sockets, addresses, readOnly, shared,
        }.Runs((cli, cancellationToken) =>
        {
            string conf = Path.GetFullPath(ClusterDiscovery.FindConf(cli.ConfPath));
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
            string program = Dev.DaemonPrograms.Find("cairn-nbd");
            _ = Libc.execv(program, [.. arguments, null]);
            throw new CliException(
                ErrorCode.ProgramFailed, $"can't run {program}: {Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())}");
        });
    }
}
