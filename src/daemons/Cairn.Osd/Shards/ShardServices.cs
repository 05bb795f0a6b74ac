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

    public required StoreSpace Space { get; init; }

    /// <summary>Options that can change at run time have setters. Shards apply them in <see cref="Shard.TakeOptions"/>.</summary>
    public required PgOptions PgOptions { get; set; }

    public required RecentMaps Maps { get; init; }

    public required PeerLinks Peers { get; init; }

    public required MonitorReports Monitors { get; init; }

    public required StatsBoard Stats { get; init; }

    public required SchedulerOptions Scheduling { get; set; }

    /// <summary>Client operations older than this are slow.</summary>
    public required long OpComplaintMs { get; set; }

    /// <summary>Bounds the memory of clients' requests, from their arrival to their answer.</summary>
    public required ReceiveBudget RequestBudget { get; init; }

    public ClientDirectory Clients { get; init; } = new();

    public SlowOpHistory SlowOps { get; init; } = new();

    /// <summary><c>osd_trace_ratio</c>.</summary>
    public double TraceRatio { get; set; }

    public required Reservations Reservations { get; init; }

    public required ShardSet Shards { get; init; }

    public required OsdClock Clock { get; init; }

    public required ILogger Logger { get; init; }

    /// <summary>
    /// Fetches the maps from an epoch on, or all that the monitors keep, for a PG that is new here. The shard gets them as
    /// <see cref="HistoryWork"/>.
    /// </summary>
    public required Action<PgId, Epoch> FetchHistory { get; init; }

    /// <summary>Asks the monitors for a map, because somebody has one that is newer than ours.</summary>
    public required Action<Epoch> WantMap { get; init; }

    public PgEnvironment NewEnvironment() => new(Whoami, Store, static (map, pg) => map.MapPg(pg), PgOptions)
    {
        PgCount = () => Shards.All.Sum(static s => s.Counts.Pgs),
    };
}
