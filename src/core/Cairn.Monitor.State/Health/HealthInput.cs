using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>All that health is judged from.</summary>
/// <param name="Map">The newest map.</param>
/// <param name="Pgs">Every PG of the map.</param>
/// <param name="Monitors">Names of all monitors.</param>
/// <param name="MonitorsInQuorum">Names of those the leader reaches, itself among them.</param>
/// <param name="PoolSizeDefault"><c>osd_pool_default_size</c>: with fewer OSDs a default pool can't be whole.</param>
/// <param name="LeaderForMs">How long this monitor has led: at first it has not heard of every PG, which says nothing of the PGs.</param>
public sealed record HealthInput(
    MonitorState State,
    OsdMap Map,
    IReadOnlyList<PgView> Pgs,
    ClusterStats Stats,
    IReadOnlyList<string> Monitors,
    IReadOnlyList<string> MonitorsInQuorum,
    int PoolSizeDefault,
    long LeaderForMs)
{
    /// <summary>How far the other monitors' wall clocks are ahead of the leader's, by name.</summary>
    public IReadOnlyDictionary<string, long> MonitorsAheadMs { get; init; } = ImmutableDictionary<string, long>.Empty;

    /// <summary><c>mon_clock_drift_allowed</c>.</summary>
    public long ClockDriftAllowedMs { get; init; } = 50; // Ceph's default.

    /// <summary><c>mon_max_pg_per_osd</c>; 0: there is no limit.</summary>
    public uint PgsPerOsdMax { get; init; }

    /// <summary>By the leader's wall clock: certificates go by such, and people.</summary>
    public long NowUnixMs { get; init; }

    /// <summary>What monitors told of themselves, by name.</summary>
    public IReadOnlyDictionary<string, MonitorStat> MonitorStats { get; init; } = ImmutableSortedDictionary<string, MonitorStat>.Empty;

    /// <summary>Why daemons ended, by daemon: "osd.3".</summary>
    public IReadOnlyDictionary<string, LastWord> LastWords { get; init; } = ImmutableSortedDictionary<string, LastWord>.Empty;

    /// <summary>Who asks, and when its certificate ends; null: nobody does, or it doesn't say.</summary>
    public (string Name, long EndsUnixMs)? Caller { get; init; }

    /// <summary>Why monitors that are to join do not count yet, by name.</summary>
    public IReadOnlyDictionary<string, string> WhyNotJoined { get; init; } = ImmutableSortedDictionary<string, string>.Empty;

    /// <summary>Versions that daemons run side by side, with their names, if that has been so for long.</summary>
    public IReadOnlyList<string> Versions { get; init; } = [];

    /// <summary>What OSDs know of the past, and the monitors do not; null: nothing.</summary>
    public LostPast? LostPast { get; init; }
}
