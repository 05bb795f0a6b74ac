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
    public bool IsNeeded
    {
        get
        {
            ActingChoice? wanted = GetWantedActing();
            return wanted is not null && !wanted.MatchesActingSet(pg.Interval);
        }
    }

    /// <summary>Sends the request, unless it was sent recently. Requires that <see cref="IsNeeded"/> is true.</summary>
    public void SendRequest()
    {
        bool wasSentRecently = _requestedAtMs != 0 && pg.NowMs - _requestedAtMs < pg.Options.ResendMs;
        if (wasSentRecently)
        {
            return;
        }

        _requestedAtMs = pg.NowMs;
        ActingChoice wanted = GetWantedActing()!;
        pg.RequestPgTemp(wanted.GetPgTemp(pg.Interval));
    }

    /// <summary>
    /// Records that all replicas have caught up with the log, and chooses the acting set on that basis.
    /// </summary>
    /// <returns>Null if the up set is already acting, or if no choice is possible.</returns>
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
