using Cairn.Admin.Connection;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Admin.Bench;

/// <summary>
/// Reads the resource usage of every process in the cluster before and after a run. Daemons that do not respond are
/// omitted.
/// </summary>
internal sealed class ResourceUsageMeter(OsdMap map, OsdAdminClients osds, MonitorConnection monitorConnection)
{
    private SortedDictionary<string, ProcessUsage> _before = [];

    public async Task BeginAsync(CancellationToken cancellationToken) =>
        _before = await SampleUsageAsync(cancellationToken);

    public async Task<IReadOnlyList<ProcessResourceUsage>> EndAsync(
        long operations,
        CancellationToken cancellationToken
    )
    {
        SortedDictionary<string, ProcessUsage> after = await SampleUsageAsync(cancellationToken);
        // The usage of a daemon that restarted during the run is unknown.
        return
        [
            .. after
                .Where(a =>
                    _before.TryGetValue(a.Key, out ProcessUsage? before)
                    && ProcessResourceUsage.IsSameProcess(before, a.Value)
                )
                .Select(a => ProcessResourceUsage.FromSamples(a.Key, _before[a.Key], a.Value, operations)),
        ];
    }

    private async Task<SortedDictionary<string, ProcessUsage>> SampleUsageAsync(CancellationToken cancellationToken)
    {
        SortedDictionary<string, ProcessUsage> usages = new(StringComparer.Ordinal)
        {
            ["client"] = ProcessUsageSampler.Sample(),
        };
        foreach (
            OsdId osd in Enumerable
                .Range(0, map.Osds.Length)
                .Select(static i => new OsdId(i))
                .Where(o => map.GetOsd(o) is { Up: true, AdminAddress.Length: > 0 })
        )
        {
            await AddUsageIfReachableAsync(usages, async () =>
            {
                OsdStatusReply status = await osds.GetClient(map, osd)
                    .OsdStatusAsync(
                        new OsdStatusRequest(),
                        deadline: osds.Deadline,
                        cancellationToken: cancellationToken
                    );
                return (osd.ToString(), status.Usage);
            });
        }

        foreach (MonitorService.MonitorServiceClient monitor in monitorConnection.Clients)
        {
            await AddUsageIfReachableAsync(usages, async () =>
            {
                ProbeReply probe = await monitor.ProbeAsync(
                    new ProbeRequest(),
                    deadline: osds.Deadline,
                    cancellationToken: cancellationToken
                );
                return ($"mon.{probe.Name}", probe.Usage);
            });
        }

        return usages;
    }

    private static async Task AddUsageIfReachableAsync(
        SortedDictionary<string, ProcessUsage> usages,
        Func<Task<(string Name, ProcessUsage? Usage)>> query
    )
    {
        try
        {
            if (await query() is (var name, { } usage))
            {
                usages[name] = usage;
            }
        }
        catch (RpcException)
        {
            // The daemon is down, hung or stopping. The run continues without its figures.
        }
    }
}
