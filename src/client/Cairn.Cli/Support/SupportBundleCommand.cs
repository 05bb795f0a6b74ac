using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Support;

/// <summary>
/// `cairn support-bundle`: collects the information needed for troubleshooting into one file. It contains command output and the logs of
/// this host's daemons. It never reads a key, a store or an object.
/// </summary>
internal static class SupportBundleCommand
{
    private const int MaxConcurrentOsds = 32;

    /// <summary>
    /// The commands whose output is collected, each into a file named after the command. They run in parallel, because without a quorum
    /// each one is slow to fail.
    /// </summary>
    private static readonly string[] CollectedCommands =
    [
        "status", "health detail", "versions", "mon stat", "df", "top --once", "osd tree", "osd dump", "osd df", "osd perf",
        "osd getcrushmap", "pool ls --long", "pool autoscale-status", "pg dump", "balancer status", "config dump", "auth ls", "log",
        "crash ls --format json",
    ];

    public static Command Create()
    {
        Argument<string> file = new("file")
        {
            Description = "Output file. Default: cairn-support-TIME.tar.gz.", DefaultValueFactory = _ => "",
        };
        return new Command(
            "support-bundle", "Collect the cluster's state and this host's logs into one archive. Keys and user data are not included.")
        {
            file,
        }.WithAction(async (cli, cancellationToken) =>
        {
            string path = cli.Get(file) is { Length: > 0 } given
                ? given
                : string.Create(CultureInfo.InvariantCulture, $"cairn-support-{cli.Time.GetUtcNow():yyyyMMdd-HHmmss}.tar.gz");
            SupportBundleView view = await WriteAsync(cli, path, cancellationToken);
            cli.Show(view, view.Write);
        });
    }

    private static async Task<SupportBundleView> WriteAsync(Invocation cli, string path, CancellationToken cancellationToken)
    {
        CairnConfig config = cli.Config;
        using SupportBundleWriter bundle = new(path);
        try
        {
            await Task.WhenAll(
            [
                .. CollectedCommands.Select(commandLine => CollectCommandOutputAsync(cli, bundle, commandLine)),
                CollectDaemonInfoAsync(cli, bundle, cancellationToken),
                HostFileCollector.CollectAsync(bundle, config, cli.Time, cancellationToken),
            ]);
            cancellationToken.ThrowIfCancellationRequested();
            bundle.Add("missing.txt", string.Concat(bundle.Missing.Select(static line => line + "\n")));
            return new SupportBundleView(path, bundle.FileCount, [.. bundle.Missing.Select(SecretRedactor.Redact)]);
        }
        catch
        {
            File.Delete(path);
            throw;
        }
    }

    private static async Task CollectCommandOutputAsync(Invocation cli, SupportBundleWriter bundle, string commandLine)
    {
        string[] words = commandLine.Split(' ');
        string name = string.Join('-', words.TakeWhile(static w => !w.StartsWith('-'))) + (words[^1] == "json" ? ".json" : ".txt");
        using StringWriter output = new(), error = new();
        if (await CommandLine.RunAsync([.. words, .. cli.ClusterArguments], output, error) == ExitCode.Success
            || output.GetStringBuilder().Length > 0)
        {
            bundle.Add(name, output.ToString());
        }
        else
        {
            bundle.RecordMissing(name, error.ToString());
        }
    }

    private static async Task CollectDaemonInfoAsync(Invocation cli, SupportBundleWriter bundle, CancellationToken cancellationToken)
    {
        OsdMap map;
        try
        {
            map = await cli.Monitors.GetMapAsync(cancellationToken);
        }
        catch (MonitorException e)
        {
            bundle.RecordMissing("daemons", e.Message);
            return;
        }

        Task monitors = Task.WhenAll(map.Monitors.Members.Select(m => CollectCommandOutputAsync(cli, bundle, $"config show mon.{m.Name}")));
        foreach (int[] ids in Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id] is not null).Chunk(MaxConcurrentOsds))
        {
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            await Task.WhenAll(ids.Select(id => CollectOsdInfoAsync(admins, map, new OsdId(id), bundle, cancellationToken)));
        }

        await monitors;
    }

    /// <summary>
    /// Queries the OSD directly. Running CLI commands instead would fetch the map again for each of possibly thousands of OSDs.
    /// </summary>
    private static async Task CollectOsdInfoAsync(
        OsdAdminClients admins, OsdMap map, OsdId id, SupportBundleWriter bundle, CancellationToken cancellationToken)
    {
        using StringWriter text = new();
        try
        {
            OsdAdmin.OsdAdminClient osd = admins.GetClient(map, id);
            CallOptions call = new(deadline: admins.Deadline, cancellationToken: cancellationToken);
            OsdStatusReply status = await osd.OsdStatusAsync(new OsdStatusRequest(), call);
            text.WriteLine($"{status.State} at e{status.Epoch} with {status.Pgs} PGs, up for {status.UptimeMs / 1000} s");
            text.WriteLine($"{UnitFormatter.FormatBytes(status.Usage?.MemoryBytes ?? 0)} of memory\n");
            foreach (ShowConfigReply.Types.Option option in (await osd.ShowConfigAsync(new ShowConfigRequest(), call)).Options)
            {
                text.WriteLine($"{option.Name} = {option.Value} ({option.Origin})");
            }

            text.WriteLine();
            HistoricOpsView.From(await osd.ListOpsAsync(new ListOpsRequest { History = true }, call)).Write(text);
            text.WriteLine();
            OsdOpsView.From(await osd.ListOpsAsync(new ListOpsRequest(), call), onlySlow: false).Write(text);
        }
        catch (Exception e) when (e is RpcException or CliException)
        {
            bundle.RecordMissing($"osds/{id}.txt", e is RpcException rpc ? rpc.Status.Detail : e.Message);
        }

        if (text.GetStringBuilder().Length > 0)
        {
            bundle.Add($"osds/{id}.txt", text.ToString());
        }
    }
}

/// <param name="Missing">The items that could not be collected, each with the reason.</param>
internal sealed record SupportBundleView(string Path, int Files, IReadOnlyList<string> Missing)
{
    public void Write(TextWriter output)
    {
        output.WriteLine(
            $"wrote {Files} files to {Path}. The bundle contains no keys or user data, but does contain the names of hosts, clients, "
            + "pools and some objects.");
        foreach (string line in Missing)
        {
            output.WriteLine($"not collected: {line}");
        }
    }
}
