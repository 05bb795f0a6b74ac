using Cairn.Maps;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Hosting;

/// <summary>A PG that a shard hosts. Shells derive their own, with what they keep beside it.</summary>
public class HostedPg(PlacementGroup group)
{
    public PlacementGroup Group { get; } = group;

    /// <summary>Whether the PG may have to be told something first, such as a new map or how much room the store has.</summary>
    public bool IsBehind { get; internal set; }

    /// <summary>The newest epoch that the PG was fed.</summary>
    internal Epoch FedTo { get; set; } = group.Map.Epoch;

    /// <summary>The newest epoch that the PG was told to act on.</summary>
    internal Epoch ActedOn { get; set; }

    /// <summary>The store's fullness, as the PG was last told.</summary>
    internal StoreRoom Room { get; set; }

    /// <summary>Whether the local copy was removed.</summary>
    internal bool IsGone { get; set; }
}
