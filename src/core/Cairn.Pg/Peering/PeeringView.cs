using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>
/// What a copy knows of the PG's history and of the other copies. It helps an operator to find out why the PG does not serve.
/// </summary>
/// <param name="State">The name of its peering state, such as <c>GetInfo</c>.</param>
/// <param name="Peers">The copies that have sent their info to the primary in this interval.</param>
public sealed record PeeringView(string State, PgInfo Info, PastIntervals Past, IReadOnlyList<(OsdId Osd, PgInfo Info, int? Missing)> Peers)
{
    public static PeeringView Of(PlacementGroup pg) => new(
        pg.Core.State.GetType().Name, pg.Info, pg.Core.Past, [.. pg.Core.Peers.All.Select(static p => (p.Osd, p.Info, p.Missing?.Count))]);
}
