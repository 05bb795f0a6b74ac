using Cairn.Admin.Connection;
using Cairn.Hosting;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Bench;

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
        SortedDictionary<string, ProcessUsage> samples = await SampleUsageAsync(cancellationToken);
        List<ProcessResourceUsage> usages = [];
        foreach ((string name, ProcessUsage after) in samples)
        {
            // The usage of a daemon that restarted during the run is unknown.
            ProcessUsage? before = _before.GetValueOrDefault(name);
            if (before is not null && ProcessResourceUsage.IsSameProcess(before, after))
            {
                usages.Add(ProcessResourceUsage.FromSamples(name, before, after, operations));
            }
        }

        return usages;
    }

    /// <summary>
    /// Reads the counters of this process and of every OSD and monitor that responds, by process name.
    /// </summary>
    private async Task<SortedDictionary<string, ProcessUsage>> SampleUsageAsync(CancellationToken cancellationToken)
    {
        SortedDictionary<string, ProcessUsage> usages = new(StringComparer.Ordinal)
        {
            ["client"] = ProcessUsageSampler.Sample(),
        };
        foreach (OsdId osd in map.GetOsdIds())
        {
            OsdState? state = map.GetOsd(osd);
            bool canBeQueried = state is not null && state.Up && state.AdminAddress.Length > 0;
            if (!canBeQueried)
            {
                continue;
            }

            OsdStatusReply? status = await TryGetStatusAsync(osd, cancellationToken);
            if (status?.Usage is not null)
            {
                usages[osd.ToString()] = status.Usage;
            }
        }

        foreach (MonitorService.MonitorServiceClient monitor in monitorConnection.Clients)
        {
            ProbeReply? probe = await TryProbeAsync(monitor, cancellationToken);
            if (probe?.Usage is not null)
            {
                usages[$"mon.{probe.Name}"] = probe.Usage;
            }
        }

        return usages;
    }

    /// <returns>Null if the OSD is down, hung or stopping.</returns>
    private async Task<OsdStatusReply?> TryGetStatusAsync(OsdId osd, CancellationToken cancellationToken)
    {
        try
        {
            OsdAdmin.OsdAdminClient client = osds.GetClient(map, osd);
            return await client.OsdStatusAsync(
                new OsdStatusRequest(),
                deadline: osds.Deadline,
                cancellationToken: cancellationToken
            );
        }
        catch (RpcException)
        {
            return null;
        }
    }

    /// <returns>Null if the monitor is down, hung or stopping.</returns>
    private async Task<ProbeReply?> TryProbeAsync(
        MonitorService.MonitorServiceClient monitor,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return await monitor.ProbeAsync(
                new ProbeRequest(),
                deadline: osds.Deadline,
                cancellationToken: cancellationToken
            );
        }
        catch (RpcException)
        {
            return null;
        }
    }
}
