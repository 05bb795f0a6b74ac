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
/// `cairn support-bundle`: one file with all that somebody needs who is to help. It holds what commands print and what this host's daemons
/// have logged. It never reads a key, a store or an object.
/// </summary>
internal static class SupportBundleCommand
{
    private const int OsdsAtOnce = 32;

    /// <summary>
    /// The commands whose output goes into the bundle, each into a file of its name. They run in parallel, because without a quorum each is
    /// slow to fail.
    /// </summary>
    private static readonly string[] Questions =
    [
        "status", "health detail", "versions", "mon stat", "df", "top --once", "osd tree", "osd dump", "osd df", "osd perf",
        "osd getcrushmap", "pool ls --long", "pool autoscale-status", "pg dump", "balancer status", "config dump", "auth ls", "log",
        "crash ls --format json",
    ];

    public static Command Create()
    {
        Argument<string> file = new("file")
        {
            Description = "Where to write it. Else cairn-support-TIME.tar.gz.", DefaultValueFactory = _ => "",
        };
        return new Command("support-bundle", "Gathers the cluster's state and this host's logs into one file, without keys or data.")
        {
            file,
        }.Runs(async (cli, cancellationToken) =>
        {
            string path = cli.Get(file) is { Length: > 0 } given
                ? given
                : string.Create(CultureInfo.InvariantCulture, $"cairn-support-{cli.Time.GetUtcNow():yyyyMMdd-HHmmss}.tar.gz");
            BundleView view = await WriteAsync(cli, path, cancellationToken);
            cli.Show(view, view.Write);
        });
    }

    private static async Task<BundleView> WriteAsync(Invocation cli, string path, CancellationToken cancellationToken)
    {
        CairnConfig config = cli.Config;
        using BundleFile bundle = new(path);
        try
        {
            await Task.WhenAll(
            [
                .. Questions.Select(question => AskAsync(cli, bundle, question)),
                AskDaemonsAsync(cli, bundle, cancellationToken),
                HostFiles.AddAsync(bundle, config, cli.Time, cancellationToken),
            ]);
            cancellationToken.ThrowIfCancellationRequested();
            bundle.Add("missing.txt", string.Concat(bundle.Missing.Select(static line => line + "\n")));
            return new BundleView(path, bundle.Files, [.. bundle.Missing.Select(Secrets.Remove)]);
        }
        catch
        {
            File.Delete(path);
            throw;
        }
    }

    private static async Task AskAsync(Invocation cli, BundleFile bundle, string question)
    {
        string[] words = question.Split(' ');
        string name = string.Join('-', words.TakeWhile(static w => !w.StartsWith('-'))) + (words[^1] == "json" ? ".json" : ".txt");
        using StringWriter output = new(), error = new();
        if (await CommandLine.RunAsync([.. words, .. cli.ClusterArguments], output, error) == ExitCode.Done
            || output.GetStringBuilder().Length > 0)
        {
            bundle.Add(name, output.ToString());
        }
        else
        {
            bundle.Miss(name, error.ToString());
        }
    }

    private static async Task AskDaemonsAsync(Invocation cli, BundleFile bundle, CancellationToken cancellationToken)
    {
        OsdMap map;
        try
        {
            map = await cli.Monitors.MapAsync(cancellationToken);
        }
        catch (MonitorException e)
        {
            bundle.Miss("daemons", e.Message);
            return;
        }

        Task monitors = Task.WhenAll(map.Monitors.Members.Select(m => AskAsync(cli, bundle, $"config show mon.{m.Name}")));
        foreach (int[] ids in Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id] is not null).Chunk(OsdsAtOnce))
        {
            using OsdAdmins admins = new(cli.Config, cli.Time);
            await Task.WhenAll(ids.Select(id => AskOsdAsync(admins, map, new OsdId(id), bundle, cancellationToken)));
        }

        await monitors;
    }

    /// <summary>This runs no commands, because each of them would fetch the map again, for each of thousands of OSDs.</summary>
    private static async Task AskOsdAsync(OsdAdmins admins, OsdMap map, OsdId id, BundleFile bundle, CancellationToken cancellationToken)
    {
        using StringWriter text = new();
        try
        {
            OsdAdmin.OsdAdminClient osd = admins.Of(map, id);
            CallOptions call = new(deadline: admins.Deadline, cancellationToken: cancellationToken);
            OsdStatusReply status = await osd.OsdStatusAsync(new OsdStatusRequest(), call);
            text.WriteLine($"{status.State} at e{status.Epoch} with {status.Pgs} PGs, up for {status.UptimeMs / 1000} s");
            text.WriteLine($"{Units.Bytes(status.Usage?.MemoryBytes ?? 0)} of memory\n");
            foreach (ShowConfigReply.Types.Option option in (await osd.ShowConfigAsync(new ShowConfigRequest(), call)).Options)
            {
                text.WriteLine($"{option.Name} = {option.Value} ({option.Origin})");
            }

            text.WriteLine();
            PastOpsView.Of(await osd.ListOpsAsync(new ListOpsRequest { Past = true }, call)).Write(text);
            text.WriteLine();
            OsdOpsView.Of(await osd.ListOpsAsync(new ListOpsRequest(), call), onlySlow: false).Write(text);
        }
        catch (Exception e) when (e is RpcException or CliException)
        {
            bundle.Miss($"osds/{id}.txt", e is RpcException rpc ? rpc.Status.Detail : e.Message);
        }

        if (text.GetStringBuilder().Length > 0)
        {
            bundle.Add($"osds/{id}.txt", text.ToString());
        }
    }
}

/// <param name="Missing">What could not be collected, each with the reason.</param>
internal sealed record BundleView(string Path, int Files, IReadOnlyList<string> Missing)
{
    public void Write(TextWriter output)
    {
        output.WriteLine($"{Path} has {Files} files. It holds no keys and no data, but names of hosts, clients, pools and some objects.");
        foreach (string line in Missing)
        {
            output.WriteLine($"missing: {line}");
        }
    }
}
