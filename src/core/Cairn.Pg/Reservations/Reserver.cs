using Cairn.Maps;

namespace Cairn.Pg.Reservations;

/// <summary>
/// Grants an OSD's reservations of one kind, such as which PGs may run recovery (local) or receive it (remote).
/// Requests are granted by priority, then in order of arrival. A waiting request of much higher priority preempts the
/// grant with the lowest.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>AsyncReserver</c> and <c>osd_max_backfills</c>. It has no side effects: the owner applies the
/// changes that the methods return.
/// </remarks>
public sealed class Reserver(int maxSlots)
{
    /// <summary>
    /// The difference in priority that preemption requires, so that two ordinary priorities do not keep preempting each
    /// other.
    /// </summary>
    private const int PreemptionGap = 50;

    private readonly List<Entry> _granted = [];
    private readonly List<Entry> _waiting = [];
    private ulong _nextSequence;

    /// <summary>How many grants may be held at a time.</summary>
    public int MaxSlots { get; private set; } = maxSlots;

    /// <summary>Queues a request. It replaces any earlier request or grant of the same PG.</summary>
    /// <returns>The grants and revocations, in order. The caller must notify each PG.</returns>
    public IReadOnlyList<ReservationChange> Request(PgId pg, int priority)
    {
        Remove(pg);
        _waiting.Add(new Entry(pg, priority, _nextSequence));
        _nextSequence++;
        return GrantWaiting();
    }

    /// <summary>Releases a grant or cancels a request. Has no effect if there is none.</summary>
    public IReadOnlyList<ReservationChange> Release(PgId pg)
    {
        Remove(pg);
        return GrantWaiting();
    }

    /// <summary>Changes the number of slots. A lower number takes effect as grants are released.</summary>
    public IReadOnlyList<ReservationChange> Resize(int maxSlots)
    {
        MaxSlots = maxSlots;
        return GrantWaiting();
    }

    private void Remove(PgId pg)
    {
        _granted.RemoveAll(e => e.Pg == pg);
        _waiting.RemoveAll(e => e.Pg == pg);
    }

    /// <summary>Grants waiting requests for as long as a slot is free or can be freed by preempting a grant.</summary>
    /// <returns>The grants and revocations, in order.</returns>
    private List<ReservationChange> GrantWaiting()
    {
        var changes = new List<ReservationChange>();
        while (_waiting.Count > 0)
        {
            Entry next = GetNextWaiting();
            if (_granted.Count >= MaxSlots)
            {
                Entry? victim = FindGrantToPreempt(next);
                if (victim is null)
                {
                    break;
                }

                _granted.Remove(victim);
                changes.Add(new ReservationChange(victim.Pg, Granted: false));
            }

            _waiting.Remove(next);
            _granted.Add(next);
            changes.Add(new ReservationChange(next.Pg, Granted: true));
        }

        return changes;
    }

    /// <summary>Returns the earliest of the waiting requests with the highest priority. There must be one.</summary>
    private Entry GetNextWaiting()
    {
        return _waiting.MinBy(static e => (-e.Priority, e.Sequence))!;
    }

    /// <summary>Returns the grant that a request may preempt: the newest of those with the lowest priority.</summary>
    /// <returns>Null if no grant has a priority that is low enough.</returns>
    private Entry? FindGrantToPreempt(Entry request)
    {
        Entry? lowest = _granted
            .OrderBy(static e => e.Priority)
            .ThenByDescending(static e => e.Sequence)
            .FirstOrDefault();
        if (lowest is null || lowest.Priority + PreemptionGap > request.Priority)
        {
            return null;
        }

        return lowest;
    }

    /// <summary>A request or grant. Its sequence number records the order of arrival.</summary>
    private sealed record Entry(PgId Pg, int Priority, ulong Sequence);
}

/// <param name="Granted">False if the grant was revoked.</param>
public readonly record struct ReservationChange(PgId Pg, bool Granted);
