using Cairn.Daemons;
using Cairn.Osd.Commands;
using Cairn.Osd.Shards;
using Cairn.Osd.Tracing;

namespace Cairn.Osd;

/// <summary>
/// Holds the OSD's current options, and passes changes of the central configuration to its components.
/// </summary>
internal sealed class OsdOptionsUpdater(
    OsdOptions startupOptions,
    OsdConfigTracker configTracker,
    ShardServices services,
    TraceExporter traces
)
{
    private volatile OsdOptions _options = startupOptions;

    public OsdOptions Current => _options;

    /// <summary>
    /// Applies the options that can change at run time. Each shard picks them up when it reaches the posted work.
    /// </summary>
    /// <param name="digest">The digest of the central configuration in the monitors' reply to a report.</param>
    public async Task RefreshAsync(ulong digest, CancellationToken stopping)
    {
        bool hasChanged = await configTracker.RefreshAsync(digest, stopping);
        if (!hasChanged)
        {
            return;
        }

        OsdOptions options = OsdOptions.From(configTracker.Options.Config, _options.Id.Value);
        _options = options;
        DaemonLogging.SetMinimumLevel(configTracker.Options.Config);
        services.RequestBudget.Resize(options.MaxRequestBytes, options.MaxRequests);
        services.PeerBudget.Resize(options.MaxRequestBytes, options.MaxRequests);
        services.ReplyBudget.Resize(options.MaxReplyBytes, options.MaxRequests);

        services.PgOptions = options.Pg;
        services.Scheduling = options.Scheduling;
        services.OpComplaintMs = (long)options.OpComplaintTime.TotalMilliseconds;
        services.SlowOps.ThresholdUs = (long)options.OpHistoryThreshold.TotalMicroseconds;
        services.TraceRatio = options.Traces.Ratio;

        traces.SetEndpoint(options.Traces.Endpoint);
        services.ReservationManager.SetMaxBackfills(options.MaxBackfills);
        services.Shards.PostToAllShards(new CallbackWorkItem(static shard => shard.ApplyOptions()));
    }
}
