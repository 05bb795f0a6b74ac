using System.Text.Json;
using Cairn.Admin.Config;
using Cairn.Admin.Connection;
using Cairn.Admin.Osds;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Admin.Support;

/// <summary>
/// Collects the contents of a support bundle, in parallel, because without a quorum each query is slow to fail.
/// </summary>
internal static class SupportBundleCollector
{
    private const int MaxConcurrentOsds = 32;

    /// <summary>
    /// Writes a bundle with the caller's reports, the state of the daemons and this host's files, which are collected
    /// concurrently. If that fails or is canceled, the file is deleted.
    /// </summary>
    public static async Task<SupportBundle> WriteAsync(
        MonitorConnection monitors,
        string path,
        IReadOnlyDictionary<string, Func<Task<string>>> reports,
        IReadOnlyDictionary<string, string>? logFiles,
        CancellationToken cancellationToken
    )
    {
        CairnConfig config = monitors.Config;
        using SupportBundleWriter bundle = new(path);
        try
        {
            List<Task> collectors = StartReports(bundle, reports);
            collectors.Add(CollectDaemonsOrRecordFailureAsync(monitors, bundle, cancellationToken));
            collectors.Add(HostFileCollector.CollectAsync(bundle, config, logFiles, monitors.Time, cancellationToken));
            await Task.WhenAll(collectors);
            cancellationToken.ThrowIfCancellationRequested();

            // The bundle ends with a list of everything that could not be collected.
            string missing = string.Concat(bundle.Missing.Select(static line => line + "\n"));
            bundle.Add("missing.txt", missing);
            return new SupportBundle(path, bundle.FileCount, [.. bundle.Missing.Select(SecretRedactor.Redact)]);
        }
        catch
        {
            File.Delete(path);
            throw;
        }
    }

    /// <summary>Starts adding a file for each report.</summary>
    private static List<Task> StartReports(
        SupportBundleWriter bundle,
        IReadOnlyDictionary<string, Func<Task<string>>> reports
    )
    {
        List<Task> collectors = [];
        foreach ((string name, Func<Task<string>> createReport) in reports)
        {
            collectors.Add(CollectAsync(bundle, name, text => WriteReportAsync(text, createReport)));
        }

        return collectors;
    }

    /// <summary>Adds a file for each daemon, or records "daemons" as missing if they cannot be listed.</summary>
    private static Task CollectDaemonsOrRecordFailureAsync(
        MonitorConnection monitors,
        SupportBundleWriter bundle,
        CancellationToken cancellationToken
    ) => CollectAsync(bundle, "daemons", _ => CollectDaemonsAsync(monitors, bundle, cancellationToken));

    /// <summary>Adds whatever was written to a file, and records the reason if it is incomplete.</summary>
    private static async Task CollectAsync(SupportBundleWriter bundle, string name, Func<TextWriter, Task> write)
    {
        using StringWriter text = new();
        try
        {
            await write(text);
        }
        catch (Exception e) when (e is CairnException or RpcException)
        {
            bundle.RecordMissing(name, AdminException.From(e).Message);
        }

        if (text.GetStringBuilder().Length > 0)
        {
            bundle.Add(name, text.ToString());
        }
    }

    /// <summary>
    /// Adds a file for each monitor and each OSD. The monitors are queried all at once, and meanwhile the OSDs in
    /// batches.
    /// </summary>
    private static async Task CollectDaemonsAsync(
        MonitorConnection monitors,
        SupportBundleWriter bundle,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        Task allMonitors = Task.WhenAll(
            map.Monitors.Members.Select(m => CollectMonitorAsync(monitors, bundle, m.Name, cancellationToken))
        );

        foreach (OsdId[] batch in map.GetOsdIds().Chunk(MaxConcurrentOsds))
        {
            await CollectOsdsAsync(monitors, bundle, map, batch, cancellationToken);
        }

        await allMonitors;
    }

    /// <summary>Queries OSDs concurrently, and adds a file for each.</summary>
    private static async Task CollectOsdsAsync(
        MonitorConnection monitors,
        SupportBundleWriter bundle,
        OsdMap map,
        OsdId[] osds,
        CancellationToken cancellationToken
    )
    {
        using OsdAdminClients admins = new(monitors);
        CallOptions call = new(deadline: admins.Deadline, cancellationToken: cancellationToken);
        List<Task> collectors = [];
        foreach (OsdId osd in osds)
        {
            // GetClient throws for an OSD that is down. It runs inside the collector, which records that failure.
            Task WriteAsync(TextWriter text) => WriteOsdAsync(text, admins.GetClient(map, osd), call);
            collectors.Add(CollectAsync(bundle, $"osds/{osd}.txt", WriteAsync));
        }

        await Task.WhenAll(collectors);
    }

    /// <summary>Adds a file with a monitor's effective options.</summary>
    private static Task CollectMonitorAsync(
        MonitorConnection monitors,
        SupportBundleWriter bundle,
        string name,
        CancellationToken cancellationToken
    )
    {
        string fileName = $"config-show-mon.{name}.txt";
        return CollectAsync(bundle, fileName, text =>
            WriteMonitorOptionsAsync(text, monitors, name, cancellationToken)
        );
    }

    private static async Task WriteMonitorOptionsAsync(
        TextWriter text,
        MonitorConnection monitors,
        string name,
        CancellationToken cancellationToken
    )
    {
        ConfigAdmin config = new(monitors);
        IReadOnlyList<EffectiveOption> options = await config.GetEffectiveAsync(
            name,
            cancellationToken: cancellationToken
        );
        foreach (EffectiveOption option in options)
        {
            text.WriteLine($"{option.Name} = {option.Value} ({option.Origin})");
        }
    }

    private static async Task WriteReportAsync(TextWriter text, Func<Task<string>> createReport)
    {
        string report = await createReport();
        text.Write(report);
    }

    private static async Task WriteOsdAsync(TextWriter text, OsdAdmin.OsdAdminClient osd, CallOptions call)
    {
        OsdStatusReply status = await osd.OsdStatusAsync(new(), call);
        text.WriteLine($"{status.State} at e{status.Epoch} with {status.Pgs} PGs, up for {status.UptimeMs / 1000} s");
        text.WriteLine($"{UnitFormatter.FormatBytes(status.Usage?.MemoryBytes ?? 0)} of memory\n");

        ShowConfigReply config = await osd.ShowConfigAsync(new(), call);
        foreach (ShowConfigReply.Types.Option option in config.Options)
        {
            text.WriteLine($"{option.Name} = {option.Value} ({option.Origin})");
        }

        ListOpsReply history = await osd.ListOpsAsync(new() { History = true }, call);
        HistoricOps slow = OsdManager.ToHistoricOps(history);
        text.WriteLine($"\nslow ops: {JsonSerializer.Serialize(slow, AdminJsonContext.Default.HistoricOps)}");

        ListOpsReply inFlight = await osd.ListOpsAsync(new(), call);
        OsdOps current = OsdManager.ToOps(inFlight, onlySlow: false);
        text.WriteLine($"ops in flight: {JsonSerializer.Serialize(current, AdminJsonContext.Default.OsdOps)}");
    }
}

/// <summary>A support bundle that has been written.</summary>
/// <param name="Missing">The items that could not be collected, each with the reason.</param>
public sealed record SupportBundle(string Path, int Files, IReadOnlyList<string> Missing);
