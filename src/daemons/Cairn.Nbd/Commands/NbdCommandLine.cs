using System.CommandLine;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging.ControlPlane;
using Cairn.Nbd.Serving;
using Cairn.Security;

namespace Cairn.Nbd.Commands;

/// <summary>The command line of <c>cairn-nbd</c>.</summary>
internal static class NbdCommandLine
{
    /// <summary>The server normally stops sooner. If it does not, whoever stops it should not wait for ever.</summary>
    private static readonly TimeSpan s_stopMax = TimeSpan.FromSeconds(18);

    private static readonly Argument<string[]> s_volumes = new("volumes")
    {
        Description = "Serve only these: POOL/VOLUME, or POOL/VOLUME:shared. Else all of all pools.",
        Arity = ArgumentArity.ZeroOrMore,
    };

    private static readonly Option<string> s_conf = new("--conf", "-c")
    {
        Description = "Configuration file.",
        DefaultValueFactory = static _ => "/etc/cairn/cairn.conf",
    };

    private static readonly Option<string> s_id = new("--id")
    {
        Description = "As whom: the certificate of client.ID is used.",
        DefaultValueFactory = static _ => "admin",
    };

    private static readonly Option<string[]> s_sockets = new("--socket")
    {
        Description = "Listen on a Unix socket. Can be given again.",
        HelpName = "PATH",
    };

    private static readonly Option<string[]> s_addresses = new("--listen")
    {
        Description = "Listen on an address, such as 127.0.0.1:10809. Others than loopback need TLS. Can be given again.",
        HelpName = "ADDRESS:PORT",
    };

    private static readonly Option<bool> s_readOnly = new("--read-only") { Description = "Nobody may write." };
    private static readonly Option<bool> s_shared = new("--shared")
    {
        Description = "Other hosts may write the volumes at the same time, as file systems of a cluster do: each has to share them.",
    };

    private static readonly Option<bool> s_attach = new("--attach")
    {
        Description = "Volumes may become disks of this host, by 'cairn volume attach'. Needs root.",
    };

    private static readonly Option<bool> s_tls = new("--tls") { Description = "TLS also for clients on this machine." };
    private static readonly Option<string[]> s_set = new("--set")
    {
        Description = "An option that overrides the configuration: NAME=VALUE.",
    };

    public static Task<int> RunAsync(string[] args) =>
        Build().Parse(args).InvokeAsync(new InvocationConfiguration { ProcessTerminationTimeout = s_stopMax });

    public static RootCommand Build()
    {
        RootCommand root = new("Serves Cairn's volumes as block devices, over the NBD protocol.")
        {
            s_volumes, s_conf, s_id, s_sockets, s_addresses, s_attach, s_readOnly, s_shared, s_tls, s_set,
        };
        root.SetAction(static async (parsed, stopping) =>
        {
            try
            {
                NbdOptions options = new()
                {
                    Config = KnownOptions.LoadConfig(
                        parsed.GetValue(s_conf), $"client.{parsed.GetValue(s_id)}", NbdOptions.Overrides(parsed.GetValue(s_set) ?? [])),
                    Volumes = [.. (parsed.GetValue(s_volumes) ?? []).Select(ParseVolume)],
                    Sockets = parsed.GetValue(s_sockets) ?? [],
                    Addresses = [.. (parsed.GetValue(s_addresses) ?? []).Select(HostPort.Parse)],
                    AttachesToHost = parsed.GetValue(s_attach),
                    IsReadOnly = parsed.GetValue(s_readOnly),
                    IsShared = parsed.GetValue(s_shared),
                    NeedsTlsEverywhere = parsed.GetValue(s_tls),
                };
                await ServeCommand.RunAsync(options, stopping);
                return 0;
            }
            catch (OperationCanceledException) when (stopping.IsCancellationRequested)
            {
                return 0;
            }
            catch (Exception e) when (e is ConfigException or IdentityException or MonitorException
                or IOException or FormatException or UnauthorizedAccessException)
            {
                await Console.Error.WriteLineAsync(CairnException.CodeOf(e).Format($"cairn-nbd: {e.Message}"));
                return 1;
            }
        });
        root.HelpName = "cairn-nbd";
        return root;
    }

    private static ExportName ParseVolume(string text) =>
        ExportName.Parse(text) ?? throw new FormatException($"'{text}' is no volume: expected POOL/VOLUME, or POOL/VOLUME:shared");
}
