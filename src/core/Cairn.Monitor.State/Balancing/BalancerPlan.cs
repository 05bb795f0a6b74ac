using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Balancing;

/// <summary>The changes that the balancer proposes, and the resulting improvement.</summary>
/// <param name="Items">
/// The PGs whose <c>pg_upmap_items</c> change, each with all of its pairs. An empty list removes the entry.
/// </param>
/// <param name="Moves">The number of replicas that would move.</param>
/// <param name="DeviationBefore">The largest deviation of any OSD from its fair share of a pool, in PGs.</param>
/// <param name="DeviationAfter">The largest deviation after the plan is applied.</param>
public sealed record BalancerPlan(
    ImmutableSortedDictionary<PgId, ImmutableArray<(OsdId From, OsdId To)>> Items,
    int Moves,
    double DeviationBefore,
    double DeviationAfter
)
{
    public static BalancerPlan Empty { get; } =
        new(ImmutableSortedDictionary<PgId, ImmutableArray<(OsdId From, OsdId To)>>.Empty, 0, 0, 0);

    public bool IsEmpty => Items.IsEmpty;

    /// <summary>Returns the map with the plan's entries applied. The caller must advance the epoch.</summary>
    public OsdMap ApplyTo(OsdMap map)
    {
        var removedPgs = Items.Where(entry => entry.Value.IsEmpty).Select(entry => entry.Key);
        var changedEntries = Items.Where(entry => !entry.Value.IsEmpty);
        return map with { PgUpmapItems = map.PgUpmapItems.RemoveRange(removedPgs).SetItems(changedEntries) };
    }

    /// <summary>
    /// Builds the command that applies the plan. It is valid only for the map that the plan was computed from.
    /// </summary>
    public UpmapPlan ToCommand(OsdMap map)
    {
        UpmapPlan command = new() { Epoch = map.Epoch.Value };
        foreach ((PgId pg, ImmutableArray<(OsdId From, OsdId To)> items) in Items)
        {
            UpmapItemsSet change = new() { Pg = pg.ToString() };
            foreach ((OsdId from, OsdId to) in items)
            {
                change.Items.Add(new UpmapItem { From = from.Value, To = to.Value });
            }

            command.Changes.Add(change);
        }

        return command;
    }
}
