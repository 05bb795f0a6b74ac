using Cairn.Monitor.State.Liveness;
using Cairn.Pg;
using Cairn.Simulation.Network;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// The cluster configuration of one simulation. Times are in microseconds, and shorter than in a real cluster so that a
/// lot happens in a minute.
/// </summary>
public sealed record ClusterOptions
{
    public int OsdCount { get; init; } = 5;

    public int OsdsPerHost { get; init; } = 1;

    public int PoolSize { get; init; } = 3;

    /// <summary>The number of data shards (k) if the pool is erasure-coded, and otherwise 0.</summary>
    public int DataShards { get; init; }

    public int StripeUnitBytes { get; init; }

    public int PoolMinSize { get; init; } = 2;

    public uint PgCount { get; init; } = 4;

    /// <summary>
    /// The interval between heartbeats and between the ticks of PGs. The default is the longest that PGs allow.
    /// </summary>
    public long HeartbeatIntervalUs { get; init; } = 1_000_000;

    public long HeartbeatGraceUs { get; init; } = 3_000_000;

    /// <summary><c>mon_osd_down_out_interval</c>.</summary>
    public long DownOutIntervalUs { get; init; } = 15_000_000;

    /// <summary>
    /// The monitors' options for marking OSDs down and out. If null, they are derived from the times above.
    /// </summary>
    public LivenessOptions? Liveness { get; init; }

    /// <summary>The minimum delay from a change at the monitor to the epoch that contains it.</summary>
    public long ProposeMinUs { get; init; } = 20_000;

    public long ProposeMaxUs { get; init; } = 300_000;

    /// <summary>The fraction of map deliveries to a receiver that are delayed by seconds.</summary>
    public double LateMapShare { get; init; } = 0.05;

    /// <summary>
    /// The fraction of requests for which a duplicate arrives seconds later, possibly long after the reply.
    /// </summary>
    public double LateCopyShare { get; init; } = 0.02;

    /// <summary>
    /// The probability, about once a second, that a client's connection with unanswered requests is reset. The client
    /// then resends requests that are still in progress. Some runs have no such resets, because they would hide a
    /// resend that the client fails to make.
    /// </summary>
    public double ResetShare { get; init; }

    /// <summary>
    /// Whether OSDs send PG statistics to the monitor over the network. Its safety checks and health need them.
    /// </summary>
    public bool ReportsPgStats { get; init; }

    /// <summary><c>osd_mon_report_interval</c>, with the daemon's default.</summary>
    public long ReportIntervalUs { get; init; } = 5_000_000;

    /// <summary>Whether the OSDs' wall clocks are wrong, by up to some hours.</summary>
    public bool HasClockErrors { get; init; } = true;

    public NetworkOptions Network { get; init; } = new();

    public DiskOptions Disk { get; init; } = new();

    public PgOptions Pg { get; init; } = new();

    /// <summary>The number of shards across which an OSD's PGs are distributed.</summary>
    public int ShardCount { get; init; } = 2;

    /// <summary>The number of maps that an OSD retains.</summary>
    public int OsdMapsMax { get; init; } = 1000;

    /// <summary>
    /// The number of maps that the monitors always retain. Older ones are retained only while PGs are not clean.
    /// </summary>
    public uint MonitorMapsMin { get; init; } = 500;

    /// <summary>The maximum number of maps that the monitors retain.</summary>
    public uint MonitorMapsMax { get; init; } = 20_000;

    public string GetHost(int osd) => FormattableString.Invariant($"host-{osd / OsdsPerHost}");
}
