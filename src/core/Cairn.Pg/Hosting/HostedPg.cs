using Cairn.Maps;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Hosting;

/// <summary>A PG that is hosted by a shard. Each shell derives from this class to add its own per-PG state.</summary>
public class HostedPg(PlacementGroup group)
{
    public PlacementGroup Group { get; } = group;

    /// <summary>Whether the PG may have updates pending, such as a new map or a change in store fullness.</summary>
    public bool IsBehind { get; internal set; }

    /// <summary>The newest epoch that was delivered to the PG.</summary>
    internal Epoch DeliveredEpoch { get; set; } = group.Map.Epoch;

    /// <summary>The newest epoch for which the PG received <c>ActMap</c>.</summary>
    internal Epoch ActMapEpoch { get; set; }

    /// <summary>The store fullness that was last reported to the PG.</summary>
    internal StoreFullness Fullness { get; set; }

    /// <summary>Whether the PG has been removed from this OSD.</summary>
    internal bool IsRemoved { get; set; }
}
