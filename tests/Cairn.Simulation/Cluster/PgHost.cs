using Cairn.Objects;
using Cairn.Pg;
using Cairn.Pg.Hosting;

namespace Cairn.Simulation.Cluster;

/// <summary>One hosted PG and what its shell remembers of it.</summary>
public sealed class PgHost(PlacementGroup pg) : HostedPg(pg)
{
    /// <summary>When the next tick is planned, monotonic ms; long.MaxValue if none is.</summary>
    public long WakePlannedMs { get; set; } = long.MaxValue;

    /// <summary>Its peering state when last looked at.</summary>
    public string NotedState { get; set; } = "";

    /// <summary>The log's head when last looked at; zero unless it was a primary that is active, or about to be.</summary>
    public Eversion NotedHead { get; set; }
}
