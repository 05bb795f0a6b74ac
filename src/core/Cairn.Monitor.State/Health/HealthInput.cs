using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>The input to the health checks.</summary>
/// <param name="Map">The newest map.</param>
/// <param name="Pgs">A view of every PG in the map.</param>
/// <param name="Monitors">The names of all monitors.</param>
/// <param name="MonitorsInQuorum">The names of the monitors that the leader can reach and that vote, including itself.</param>
/// <param name="DefaultPoolSize"><c>osd_pool_default_size</c>.</param>
/// <param name="LeaderForMs">
/// How long this monitor has been the leader. A new leader has not received reports for every PG yet, which does not
/// indicate a problem.
/// </param>
public sealed record HealthInput(
    MonitorState State,
    OsdMap Map,
    IReadOnlyList<PgView> Pgs,
    ClusterStats Stats,
    IReadOnlyList<string> Monitors,
    IReadOnlyList<string> MonitorsInQuorum,
    int DefaultPoolSize,
    long LeaderForMs
)
{
    /// <summary>How far the other monitors' wall clocks are ahead of the leader's, by name.</summary>
    public IReadOnlyDictionary<string, long> MonitorClockSkewMs { get; init; } =
        ImmutableDictionary<string, long>.Empty;

    /// <summary><c>mon_clock_drift_allowed</c>.</summary>
    public long ClockDriftAllowedMs { get; init; } = 50; // Ceph's default.

    /// <summary><c>mon_max_pg_per_osd</c>, or 0 for no limit.</summary>
    public uint MaxPgsPerOsd { get; init; }

    /// <summary>The leader's <c>ms_mode</c>.</summary>
    public Maps.Wire.ConnectionMode ConfiguredMode { get; init; }

    /// <summary>The time on the leader's wall clock, for certificate checks and for display.</summary>
    public long NowUnixMs { get; init; }

    /// <summary>The present time by the clock that <see cref="Stats"/> uses.</summary>
    public long StatsNowMs { get; init; }

    /// <summary>The statistics that each monitor reported, by name.</summary>
    public IReadOnlyDictionary<string, MonitorStat> MonitorStats { get; init; } =
        ImmutableSortedDictionary<string, MonitorStat>.Empty;

    /// <summary>The exit reason of each daemon, by daemon name such as "osd.3".</summary>
    public IReadOnlyDictionary<string, ExitReport> ExitReports { get; init; } =
        ImmutableSortedDictionary<string, ExitReport>.Empty;

    /// <summary>The requesting client and the expiry of its certificate, or null if they are unknown.</summary>
    public (string Name, long EndsUnixMs)? Caller { get; init; }

    /// <summary>The reason why each joining monitor is not a member yet, by name.</summary>
    public IReadOnlyDictionary<string, string> JoinPendingReasons { get; init; } =
        ImmutableSortedDictionary<string, string>.Empty;

    /// <summary>
    /// The versions that daemons run, with the names of the daemons, if they have been mixed for a long time.
    /// </summary>
    public IReadOnlyList<string> Versions { get; init; } = [];

    /// <summary>The volumes whose clients report that their I/O is waiting.</summary>
    public IReadOnlyList<(Volumes.VolumeKey Volume, string Reason)> BlockedVolumes { get; init; } = [];

    /// <summary>The load on each open volume. Only metrics need it.</summary>
    public IReadOnlyList<Volumes.VolumeLoadReport> VolumeLoads { get; init; } = [];

    /// <summary>
    /// One sentence for each pool whose volume directory the leader has been unable to read or write for some time.
    /// </summary>
    public IReadOnlyList<string> CatalogProblems { get; init; } = [];

    /// <summary>The long operations that have made no progress for some time.</summary>
    public IReadOnlyList<(ulong Id, string Blocker)> StalledOperations { get; init; } = [];

    /// <summary>Whether the checks get their remedies, for which the PGs may have to be examined again.</summary>
    public bool IncludesRemedies { get; init; } = true;

    /// <summary>When each OSD that is down but in will be marked out, or why it will not.</summary>
    public IReadOnlyList<MarkOutForecast> MarkOutForecasts { get; init; } = [];

    /// <summary>For each OSD that is marked as slow: its latency, and what the cluster will do next.</summary>
    public IReadOnlyDictionary<OsdId, string> SlowDisks { get; init; } = ImmutableDictionary<OsdId, string>.Empty;

    /// <summary>The maps that OSDs have but the monitors have lost, or null if there are none.</summary>
    public LostHistory? LostHistory { get; init; }

    /// <summary>Returns the latest reports of the OSDs that are up, in order of OSD ID.</summary>
    internal IEnumerable<OsdStat> GetUpOsdStats() => Stats.Osds.Where(stat => Map.IsUp(new OsdId(stat.Osd)));

    /// <summary>Returns the services whose condition is known, and can raise health warnings.</summary>
    internal IEnumerable<ServiceReport> GetTrustedServiceReports()
    {
        IReadOnlyList<ServiceReport> services = Stats.Services.List(State.Services);
        return services.Where(s => s.Condition is not null && ServicePolicy.CanAffectHealth(Map, s.Instance.Entity));
    }
}
