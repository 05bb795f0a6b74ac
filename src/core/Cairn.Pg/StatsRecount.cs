using Cairn.Objects;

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

    /// <summary>Counts one batch, and after the last one replaces the PG's counts. All writes must be visible in the catalog.</summary>
    /// <returns><see cref="IsDone"/>.</returns>
    public bool Step()
    {
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch = pg.Catalog.ListObjects(pg.Id, _after, Batch);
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
