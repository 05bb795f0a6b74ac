using Cairn.Objects;
using Cairn.Pg;
using Cairn.Pg.Hosting;

namespace Cairn.Simulation.Cluster;

/// <summary>A hosted PG and the simulator's state for it.</summary>
public sealed class PgHost(PlacementGroup pg) : HostedPg(pg)
{
    /// <summary>
    /// The monotonic time of the next scheduled tick in milliseconds, or long.MaxValue if none is scheduled.
    /// </summary>
    public long NextWakeMs { get; set; } = long.MaxValue;

    /// <summary>The PG's peering state at the last check.</summary>
    public string LastState { get; set; } = "";

    /// <summary>The PG's log head at the last check. Zero unless it was an active or activating primary.</summary>
    public Eversion LastHead { get; set; }

    /// <summary>The PG's log tail at the last check.</summary>
    public Eversion LastTail { get; set; }
}
