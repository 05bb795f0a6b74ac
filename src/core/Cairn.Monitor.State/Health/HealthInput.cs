using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Everything that the health checks look at.</summary>
/// <param name="Map">The newest map.</param>
/// <param name="Pgs">Every PG of the map.</param>
/// <param name="Monitors">Names of all monitors.</param>
/// <param name="MonitorsInQuorum">The names of the monitors that the leader can reach, including itself.</param>
/// <param name="PoolSizeDefault"><c>osd_pool_default_size</c>: with fewer OSDs a default pool can't have all its copies.</param>
/// <param name="LeaderForMs">
/// How long this monitor has been the leader. A new leader has not heard from every PG yet, which is no sign of trouble.
/// </param>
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

    /// <summary>The time on the leader's wall clock, for certificates and for people.</summary>
    public long NowUnixMs { get; init; }

    /// <summary>What each monitor reported about itself, by name.</summary>
    public IReadOnlyDictionary<string, MonitorStat> MonitorStats { get; init; } = ImmutableSortedDictionary<string, MonitorStat>.Empty;

    /// <summary>Why each daemon exited, by daemon name such as "osd.3".</summary>
    public IReadOnlyDictionary<string, LastWord> LastWords { get; init; } = ImmutableSortedDictionary<string, LastWord>.Empty;

    /// <summary>The client that asks, and when its certificate expires. Null if there is no caller or it is not known.</summary>
    public (string Name, long EndsUnixMs)? Caller { get; init; }

    /// <summary>Why each joining monitor is not a member yet, by name.</summary>
    public IReadOnlyDictionary<string, string> WhyNotJoined { get; init; } = ImmutableSortedDictionary<string, string>.Empty;

    /// <summary>The different versions that daemons run, with the daemons' names, if they have been mixed for a long time.</summary>
    public IReadOnlyList<string> Versions { get; init; } = [];

    /// <summary>The maps that OSDs know and the monitors have lost; null if there are none.</summary>
    public LostPast? LostPast { get; init; }
}
