using Cairn.Objects;
using Cairn.Pg.Writes;

namespace Cairn.Pg;

/// <summary>
/// Counts a PG's objects and bytes in steps, while writes continue. The objects are counted in order. A write to an
/// object that has already been counted adjusts the totals, and any other write is picked up by a later step.
/// </summary>
internal sealed class StatsRecount(PgContext pg)
{
    private const int BatchSize = 1024;

    /// <summary>The last object that has been counted, or null before the first batch.</summary>
    private ObjectId? _lastCounted;
    private long _objects;
    private long _bytes;

    public bool IsDone { get; private set; }

    /// <summary>Accounts for a write to an object that has already been counted.</summary>
    public void OnWrite(ObjectId id, long objectDelta, long byteDelta)
    {
        if (_lastCounted is not null && id.CompareTo(_lastCounted) <= 0)
        {
            _objects += objectDelta;
            _bytes += byteDelta;
        }
    }

    /// <summary>Counts one batch, and after the last one replaces the PG's counts.</summary>
    /// <param name="unapplied">All writes that are not visible in the catalog.</param>
    /// <returns>True if the recount is done.</returns>
    public bool Step(IEnumerable<InFlightWrite> unapplied)
    {
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch = pg.Catalog.ListObjects(pg.Id, _lastCounted, BatchSize);

        // The listing lacks the effect of these writes, so those within this batch's range of IDs are added.
        AddUnappliedWrites(unapplied, batch);

        // A whiteout only marks a deleted object, so it is not counted as one.
        _objects += batch.Count(static o => !o.Stat.IsWhiteout);
        _bytes += batch.Sum(static o => (long)o.Stat.Size);

        bool mayHaveMoreObjects = batch.Count == BatchSize;
        if (mayHaveMoreObjects)
        {
            _lastCounted = batch[^1].Id;
            return false;
        }

        pg.ObjectCount = _objects;
        pg.Bytes = _bytes;
        IsDone = true;
        return true;
    }

    /// <summary>Counts the effect on a batch of the writes that the catalog does not show yet.</summary>
    private void AddUnappliedWrites(
        IEnumerable<InFlightWrite> unapplied,
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch
    )
    {
        foreach (InFlightWrite write in unapplied)
        {
            if (IsInRangeOfBatch(write.Entry.Object, batch))
            {
                _objects += write.ObjectDelta;
                _bytes += write.ByteDelta;
            }
        }
    }

    /// <summary>
    /// Whether the batch covers this object. The range of the last batch extends to the end of the PG.
    /// </summary>
    private bool IsInRangeOfBatch(ObjectId id, IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch)
    {
        if (id.CompareTo(_lastCounted) <= 0)
        {
            return false;
        }

        bool isLastBatch = batch.Count < BatchSize;
        return isLastBatch || id.CompareTo(batch[^1].Id) <= 0;
    }
}
