using Cairn.Configuration;
using Cairn.Daemons.Metrics;
using Cairn.Metrics;
using Cairn.Osd.Commands;
using Cairn.Osd.Shards;
using Cairn.Store;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Reports;

/// <summary>
/// Supplies the Prometheus endpoint with its address and with the current values for <see cref="OsdMetrics"/>.
/// </summary>
internal sealed class OsdMetricsSource(OsdOptions options, OsdConfigTracker configTracker, ShardServices services)
{
    /// <summary>
    /// The metrics port of osd.0; other OSDs add their ID. The other ports of 10,000 OSDs end just below it.
    /// </summary>
    private const int MetricsPort = 26800;

    public MetricsEndpoint CreateEndpoint(TimeProvider time, ILogger logger)
    {
        var pages = new Dictionary<string, Func<CancellationToken, Task<MetricsReply>>>
        {
            ["/metrics"] = _ => Task.FromResult(CollectMetrics()),
        };
        return new MetricsEndpoint(options.AdminAddress.Host, GetAddress, pages, time, logger);

        HostPort? GetAddress()
        {
            int defaultPort = MetricsPort + options.Id.Value;
            return MetricsEndpoint.GetConfiguredAddress(
                configTracker.Options.Config,
                options.AdminAddress,
                defaultPort
            );
        }
    }

    private MetricsReply CollectMetrics()
    {
        string name = $"osd.{options.Id.Value}";
        StoreUsage usage = services.Space.Usage;
        ShardStats[] shardStats = [.. services.Shards.All.Select(static shard => shard.Stats)];
        OpCounters[] opCounters = [.. services.Shards.All.Select(static shard => shard.OpCounters)];

        MetricPage page = new OsdMetrics(name).BuildPage(usage, shardStats, opCounters, services.Stats.Recovered);
        ProcessMetrics.AddTo(page, name);
        return MetricsReply.FromPages(page);
    }
}
