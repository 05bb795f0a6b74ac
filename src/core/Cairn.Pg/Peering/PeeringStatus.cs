using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>
/// What a replica knows about the PG's history and its peers. It helps an operator find out why the PG is not active.
/// </summary>
/// <param name="State">The name of its peering state, such as <c>GetInfo</c>.</param>
/// <param name="Peers">The peers that have sent their info to the primary in this interval.</param>
public sealed record PeeringStatus(
    string State,
    PgInfo Info,
    PastIntervals Past,
    IReadOnlyList<(PeerId Osd, PgInfo Info, int? Missing)> Peers
)
{
    public static PeeringStatus From(PlacementGroup pg) =>
        new(
            pg.Core.State.GetType().Name,
            pg.Info,
            pg.Core.PastIntervals,
            [.. pg.Core.Peers.All.Select(static p => (p.Id, p.Info, p.Missing?.Count))]
        );
}
