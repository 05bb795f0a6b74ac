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

    public static async Task<SupportBundle> WriteAsync(
        MonitorConnection monitors,
        string path,
        IReadOnlyDictionary<string, Func<Task<string>>> reports,
        CancellationToken cancellationToken
    )
    {
        CairnConfig config = monitors.Config;
        using SupportBundleWriter bundle = new(path);
        try
        {
            await Task.WhenAll([
                .. reports.Select(report =>
                    CollectAsync(bundle, report.Key, async text => text.Write(await report.Value()))
                ),
                CollectAsync(bundle, "daemons", _ => CollectDaemonsAsync(monitors, bundle, cancellationToken)),
                HostFileCollector.CollectAsync(bundle, config, monitors.Time, cancellationToken),
            ]);
            cancellationToken.ThrowIfCancellationRequested();
            bundle.Add("missing.txt", string.Concat(bundle.Missing.Select(static line => line + "\n")));
            return new SupportBundle(path, bundle.FileCount, [.. bundle.Missing.Select(SecretRedactor.Redact)]);
        }
        catch
        {
            File.Delete(path);
            throw;
        }
    }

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

    private static async Task CollectDaemonsAsync(
        MonitorConnection monitors,
        SupportBundleWriter bundle,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        Task members = Task.WhenAll(
            map.Monitors.Members.Select(m => CollectAsync(bundle, $"config-show-mon.{m.Name}.txt", async text =>
                {
                    foreach (
                        EffectiveOption option in await new ConfigAdmin(monitors).GetEffectiveAsync(
                            m.Name,
                            cancellationToken: cancellationToken
                        )
                    )
                    {
                        text.WriteLine($"{option.Name} = {option.Value} ({option.Origin})");
                    }
                }))
        );
        foreach (OsdId[] ids in map.GetOsdIds().Chunk(MaxConcurrentOsds))
        {
            using OsdAdminClients admins = new(monitors);
            CallOptions call = new(deadline: admins.Deadline, cancellationToken: cancellationToken);
            await Task.WhenAll(
                ids.Select(id =>
                    CollectAsync(bundle, $"osds/{id}.txt", text => WriteOsdAsync(text, admins.GetClient(map, id), call))
                )
            );
        }

        await members;
    }

    private static async Task WriteOsdAsync(TextWriter text, OsdAdmin.OsdAdminClient osd, CallOptions call)
    {
        OsdStatusReply status = await osd.OsdStatusAsync(new(), call);
        text.WriteLine($"{status.State} at e{status.Epoch} with {status.Pgs} PGs, up for {status.UptimeMs / 1000} s");
        text.WriteLine($"{UnitFormatter.FormatBytes(status.Usage?.MemoryBytes ?? 0)} of memory\n");
        foreach (ShowConfigReply.Types.Option option in (await osd.ShowConfigAsync(new(), call)).Options)
        {
            text.WriteLine($"{option.Name} = {option.Value} ({option.Origin})");
        }

        HistoricOps slow = OsdManager.ToHistoricOps(await osd.ListOpsAsync(new() { History = true }, call));
        text.WriteLine($"\nslow ops: {JsonSerializer.Serialize(slow, AdminJsonContext.Default.HistoricOps)}");
        OsdOps current = OsdManager.ToOps(await osd.ListOpsAsync(new(), call), onlySlow: false);
        text.WriteLine($"ops in flight: {JsonSerializer.Serialize(current, AdminJsonContext.Default.OsdOps)}");
    }
}

/// <summary>A support bundle that has been written.</summary>
/// <param name="Missing">The items that could not be collected, each with the reason.</param>
public sealed record SupportBundle(string Path, int Files, IReadOnlyList<string> Missing);
