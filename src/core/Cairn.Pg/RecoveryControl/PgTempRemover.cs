using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Pg.RecoveryControl;

/// <summary>
/// Requests that the monitor clear <c>pg_temp</c> once all backfills are complete, so that the up set becomes the
/// acting set.
/// </summary>
internal sealed class PgTempRemover(PgContext pg)
{
    private long _requestedAtMs;

    /// <summary>Whether another set of OSDs would serve the PG better than the acting set.</summary>
    public bool IsNeeded => GetWantedActing() is { } wanted && !wanted.MatchesActingSet(pg.Interval);

    public void SendRequest()
    {
        if (_requestedAtMs == 0 || pg.NowMs - _requestedAtMs >= pg.Options.ResendMs)
        {
            _requestedAtMs = pg.NowMs;
            pg.RequestPgTemp(GetWantedActing()!.GetPgTemp(pg.Interval));
        }
    }

    private ActingChoice? GetWantedActing()
    {
        Interval interval = pg.Interval;
        if (interval.Primary == interval.UpPrimary && interval.Acting.AsSpan().SequenceEqual(interval.Up.AsSpan()))
        {
            return null;
        }

        foreach (PeerId osd in pg.Replicas)
        {
            pg.Peers[osd].MarkUpToDate(pg.Log.Head, pg.Log.Tail);
        }

        return pg.ChooseActing();
    }
}
