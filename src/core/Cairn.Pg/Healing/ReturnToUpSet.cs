using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Healing;

/// <summary>Asks the monitor to clear <c>pg_temp</c> once all backfills are done. The up set serves from then on.</summary>
internal sealed class ReturnToUpSet(PgContext pg)
{
    private long _askedAtMs;

    /// <summary>Whether another set of OSDs would serve the PG better than the acting set.</summary>
    public bool IsNeeded => WantedActing() is { } wanted && !wanted.IsServedBy(pg.Interval);

    public void Ask()
    {
        if (_askedAtMs == 0 || pg.NowMs - _askedAtMs >= pg.Options.ResendMs)
        {
            _askedAtMs = pg.NowMs;
            pg.RequestPgTemp(WantedActing()!.PgTempFor(pg.Interval));
        }
    }

    private ActingChoice? WantedActing()
    {
        Interval interval = pg.Interval;
        if (interval.Primary == interval.UpPrimary && interval.Acting.AsSpan().SequenceEqual(interval.Up.AsSpan()))
        {
            return null;
        }

        foreach (OsdId osd in pg.Replicas)
        {
            pg.Peers[osd].KeepUp(pg.Log.Head, pg.Log.Tail);
        }

        return pg.ChooseActing();
    }
}
