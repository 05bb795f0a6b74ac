using Cairn.Objects;
using Cairn.Pg.Writes;

namespace Cairn.Pg;

/// <summary>Counts a PG's objects and bytes in steps, while writes continue.</summary>
internal sealed class StatsRecount(PgContext pg)
{
    private const int Batch = 1024;

    private ObjectId? _after;
    private long _objects;
    private long _bytes;

    public bool IsDone { get; private set; }

    /// <summary>Accounts for a write to an object that has already been counted.</summary>
    public void OnWrite(ObjectId id, long objectDelta, long byteDelta)
    {
        if (_after is not null && id.CompareTo(_after) <= 0)
        {
            (_objects, _bytes) = (_objects + objectDelta, _bytes + byteDelta);
        }
    }

    /// <summary>Counts one batch, and after the last one replaces the PG's counts.</summary>
    /// <param name="unapplied">All writes that are not visible in the catalog.</param>
    /// <returns><see cref="IsDone"/>.</returns>
    public bool Step(IEnumerable<InFlightWrite> unapplied)
    {
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch = pg.Catalog.ListObjects(pg.Id, _after, Batch);
        foreach (
            InFlightWrite write in unapplied.Where(w =>
                w.Entry.Object.CompareTo(_after) > 0
                && (batch.Count < Batch || w.Entry.Object.CompareTo(batch[^1].Id) <= 0)
            )
        )
        {
            (_objects, _bytes) = (_objects + write.ObjectDelta, _bytes + write.ByteDelta);
        }

        _objects += batch.Count(static o => !o.Stat.IsWhiteout);
        _bytes += batch.Sum(static o => (long)o.Stat.Size);
        if (batch.Count == Batch)
        {
            _after = batch[^1].Id;
            return false;
        }

        (pg.ObjectCount, pg.Bytes) = (_objects, _bytes);
        return IsDone = true;
    }
}
