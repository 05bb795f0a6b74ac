using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Peering;

/// <summary>
/// The primary has asked the monitor to let other OSDs serve (<c>pg_temp</c>). The map that does so starts a new interval.
/// </summary>
internal sealed class WaitActingChange(PgCore pg, PriorSet prior, ImmutableArray<OsdId> wanted) : PrimaryPeering(pg, prior)
{
    public override void Enter() => Ask();

    protected override void AskUnanswered() => Pg.RequestPgTemp(wanted);

    protected override void OnMapWithoutChange()
    {
        if (wanted.Any(o => !Pg.Map.IsUp(o)))
        {
            Pg.Become(new GetInfo(Pg));
        }
    }
}
