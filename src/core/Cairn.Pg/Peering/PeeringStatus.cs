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
    IReadOnlyList<PeeringStatus.KnownPeer> Peers
)
{
    public static PeeringStatus From(PlacementGroup pg)
    {
        string state = pg.Core.State.GetType().Name;
        KnownPeer[] peers = [.. pg.Core.Peers.All.Select(static p => new KnownPeer(p.Id, p.Info, p.Missing?.Count))];
        return new PeeringStatus(state, pg.Info, pg.Core.PastIntervals, peers);
    }

    /// <summary>A peer that has sent its info.</summary>
    /// <param name="Missing">The number of objects that the peer is missing, or null if that is not known yet.</param>
    public readonly record struct KnownPeer(PeerId Osd, PgInfo Info, int? Missing);
}
