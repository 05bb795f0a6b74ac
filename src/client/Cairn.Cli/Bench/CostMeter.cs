using Cairn.Cli.Cluster;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Bench;

/// <summary>
/// Reads what every process of the cluster has used, before a run and after it. A daemon that does not answer is left out.
/// </summary>
internal sealed class CostMeter(OsdMap map, OsdAdmins osds, Monitors monitors)
{
    private SortedDictionary<string, ProcessUsage> _before = [];

    public async Task BeginAsync(CancellationToken cancellationToken) => _before = await ReadAsync(cancellationToken);

    public async Task<IReadOnlyList<ProcessCost>> EndAsync(long operations, CancellationToken cancellationToken)
    {
        SortedDictionary<string, ProcessUsage> after = await ReadAsync(cancellationToken);
        // The cost of a daemon that restarted meanwhile is not known.
        return
        [
            .. after.Where(a => _before.TryGetValue(a.Key, out ProcessUsage? before) && ProcessCost.IsOfOneProcess(before, a.Value))
                .Select(a => ProcessCost.Between(a.Key, _before[a.Key], a.Value, operations)),
        ];
    }

    private async Task<SortedDictionary<string, ProcessUsage>> ReadAsync(CancellationToken cancellationToken)
    {
        SortedDictionary<string, ProcessUsage> usages = new(StringComparer.Ordinal) { ["client"] = ProcessUsages.Now() };
        foreach (OsdId osd in Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i))
            .Where(o => map.Osd(o) is { Up: true, AdminAddress.Length: > 0 }))
        {
            await TryAddAsync(usages, async () =>
            {
                OsdStatusReply status = await osds.Of(map, osd).OsdStatusAsync(
                    new OsdStatusRequest(), deadline: osds.Deadline, cancellationToken: cancellationToken);
                return (osd.ToString(), status.Usage);
            });
        }

        foreach (MonitorService.MonitorServiceClient monitor in monitors.Each)
        {
            await TryAddAsync(usages, async () =>
            {
                ProbeReply probe = await monitor.ProbeAsync(
                    new ProbeRequest(), deadline: osds.Deadline, cancellationToken: cancellationToken);
                return ($"mon.{probe.Name}", probe.Usage);
            });
        }

        return usages;
    }

    private static async Task TryAddAsync(SortedDictionary<string, ProcessUsage> usages, Func<Task<(string Name, ProcessUsage? Usage)>> ask)
    {
        try
        {
            if (await ask() is (var name, { } usage))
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
