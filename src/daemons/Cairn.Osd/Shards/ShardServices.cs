using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Osd.Maps;
using Cairn.Osd.Peers;
using Cairn.Osd.Reports;
using Cairn.Osd.Scheduling;
using Cairn.Pg;
using Cairn.Store;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Shards;

/// <summary>The services that the shards of an OSD share. All of them may be called from any thread.</summary>
internal sealed class ShardServices
{
    public required OsdId Whoami { get; init; }

    public required IObjectStore Store { get; init; }

    public required StoreSpacePolicy Space { get; init; }

    /// <summary>
    /// Options that can change at run time have setters. Shards apply them in <see cref="Shard.ApplyOptions"/>.
    /// </summary>
    public required PgOptions PgOptions { get; set; }

    public required SharedMapCache Maps { get; init; }

    public required PeerLinkManager Peers { get; init; }

    public required MonitorRequestBatcher Monitors { get; init; }

    public required PgStatsTable Stats { get; init; }

    public required SchedulerOptions Scheduling { get; set; }

    /// <summary>The age at which a client operation is considered slow.</summary>
    public required long OpComplaintMs { get; set; }

    /// <summary>Limits the memory held by client requests from arrival to reply.</summary>
    public required ReceiveBudget RequestBudget { get; init; }

    /// <summary>
    /// Limits the memory that operations allocate, from their start until their replies have been sent. It is separate
    /// from <see cref="RequestBudget"/>, so that the requests queued behind an operation cannot keep it from starting.
    /// </summary>
    public required ReceiveBudget ReplyBudget { get; init; }

    /// <inheritdoc cref="OsdNetwork.PeerBudget"/>
    public required ReceiveBudget PeerBudget { get; init; }

    /// <summary>The log in which the shards name the clients that they keep delaying.</summary>
    public required RejectionLog RejectionLog { get; init; }

    public ClientCapsCache Clients { get; init; } = new();

    public SlowOpHistory SlowOps { get; init; } = new();

    /// <summary><c>osd_trace_ratio</c>.</summary>
    public double TraceRatio { get; set; }

    public required ReservationManager ReservationManager { get; init; }

    public required ShardSet Shards { get; init; }

    public required OsdClock Clock { get; init; }

    public required ILogger Logger { get; init; }

    /// <summary>
    /// Fetches the maps since an epoch, or all that the monitors retain, for a PG that is new to this OSD. The shard
    /// receives them as <see cref="MapHistoryWorkItem"/>.
    /// </summary>
    public required Action<PgId, Epoch> FetchHistory { get; init; }

    /// <summary>Requests a map from the monitors, because a peer or client has a newer one than this OSD.</summary>
    public required Action<Epoch> RequestMap { get; init; }

    public PgEnvironment CreatePgEnvironment() =>
        new(Whoami, Store, static (map, pg) => map.MapPg(pg), PgOptions)
        {
            PgCount = () => Shards.All.Sum(static s => s.Stats.Pgs),
        };
}
