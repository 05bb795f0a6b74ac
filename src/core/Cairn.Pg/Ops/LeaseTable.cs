using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Objects;

namespace Cairn.Pg.Ops;

/// <summary>
/// Tracks when the locks and watches of a PG expire. Their holders are stored with the objects, but their expiry is
/// only in the primary's memory, on its monotonic clock. A lease that has not been renewed in this interval counts from
/// the moment at which the PG began to serve. By then the read lease of the previous primary had expired, so every
/// renewal that it granted is older.
/// </summary>
/// <param name="clock">Returns the first epoch of the interval, and the primary's time in milliseconds.</param>
internal sealed class LeaseTable(Func<Eversion> clock, LeaseBudget budget)
{
    private const long SweepIntervalMs = 1000;

    private readonly Dictionary<ObjectId, Dictionary<ulong, LeaseState>> _objects = [];
    private byte[] _lastDecodedXattr = [];
    private Lease[] _lastDecodedLeases = [];
    private long? _servingSinceMs;
    private long _sweepAtMs;

    /// <summary>The primary's clock, which can be compared only within one interval.</summary>
    public Eversion Now => clock();

    private long NowMs => (long)Now.Version;

    /// <summary>Decodes an object's leases. The last result is kept, because all its watchers ask in turn.</summary>
    public Lease[] Decode(ReadOnlyMemory<byte>? xattr)
    {
        if (xattr is null)
        {
            return [];
        }

        ReadOnlySpan<byte> bytes = xattr.Value.Span;
        if (!bytes.SequenceEqual(_lastDecodedXattr))
        {
            LeaseList list = LeaseList.Parser.ParseFrom(bytes);
            _lastDecodedXattr = bytes.ToArray();
            _lastDecodedLeases = [.. list.Leases];
        }

        return _lastDecodedLeases;
    }

    /// <summary>Whether the lease has not expired. A lease with a duration of 0 never expires.</summary>
    public bool IsLive(ObjectId id, Lease lease)
    {
        if (lease.DurationMs == 0)
        {
            return true;
        }

        LeaseState? state = Find(id, lease.Id);
        long expiresAtMs = state?.ExpiresAtMs ?? GetInitialExpiry(lease);
        return NowMs < expiresAtMs;
    }

    public LeaseState? Find(ObjectId id, ulong lease) => _objects.GetValueOrDefault(id)?.GetValueOrDefault(lease);

    public bool HasRoomFor(Lease lease) =>
        lease.DurationMs == 0 || budget.HasRoom(lease.Entity, LeaseBudget.LeaseBytes);

    /// <summary>
    /// Returns the state of a lease that expires, and creates it if this primary has not seen the lease yet.
    /// </summary>
    public LeaseState Track(ObjectId id, Lease lease)
    {
        LeaseState? state = Find(id, lease.Id);
        if (state is not null)
        {
            return state;
        }

        state = new LeaseState(lease) { ExpiresAtMs = GetInitialExpiry(lease) };
        _objects.TryAdd(id, []);
        _objects[id].Add(lease.Id, state);
        budget.Charge(lease.Entity, LeaseBudget.LeaseBytes);
        return state;
    }

    public void Renew(ObjectId id, Lease lease)
    {
        if (lease.DurationMs > 0)
        {
            LeaseState state = Track(id, lease);
            state.ExpiresAtMs = NowMs + GetPaddedDuration(lease);
        }
    }

    /// <summary>
    /// Stops tracking a lease, if it is tracked. The list that is stored with the object does not change.
    /// </summary>
    public void End(ObjectId id, ulong lease)
    {
        if (!_objects.TryGetValue(id, out Dictionary<ulong, LeaseState>? states))
        {
            return;
        }

        if (!states.Remove(lease, out LeaseState? state))
        {
            return;
        }

        if (states.Count == 0)
        {
            _objects.Remove(id);
        }

        budget.Charge(state.Lease.Entity, -LeaseBudget.LeaseBytes);
        state.OnEnded?.Invoke();
    }

    /// <summary>Called when an object is removed.</summary>
    public void EndAll(ObjectId id)
    {
        if (!_objects.TryGetValue(id, out Dictionary<ulong, LeaseState>? states))
        {
            return;
        }

        List<ulong> leaseIds = [.. states.Keys];
        foreach (ulong leaseId in leaseIds)
        {
            End(id, leaseId);
        }
    }

    /// <summary>Called regularly while the PG can serve.</summary>
    public void OnServing()
    {
        _servingSinceMs ??= NowMs;
        if (_objects.Count > 0 && NowMs >= _sweepAtMs)
        {
            _sweepAtMs = NowMs + SweepIntervalMs;
            EndWhere(state => state.ExpiresAtMs <= NowMs);
        }
    }

    public void EndInterval()
    {
        EndWhere(static _ => true);
        _servingSinceMs = null;
        _lastDecodedXattr = [];
        _lastDecodedLeases = [];
    }

    private void EndWhere(Func<LeaseState, bool> match)
    {
        // The matches are collected first, because ending a lease removes it from the table.
        List<(ObjectId Id, ulong LeaseId)> matches = [];
        foreach ((ObjectId id, Dictionary<ulong, LeaseState> states) in _objects)
        {
            foreach (LeaseState state in states.Values.Where(match))
            {
                matches.Add((id, state.Lease.Id));
            }
        }

        foreach ((ObjectId id, ulong leaseId) in matches)
        {
            End(id, leaseId);
        }
    }

    /// <summary>Returns when a lease expires if it is not renewed in this interval.</summary>
    private long GetInitialExpiry(Lease lease)
    {
        _servingSinceMs ??= NowMs;
        return _servingSinceMs.Value + GetPaddedDuration(lease);
    }

    /// <summary>Returns the lease's duration with an allowance for the drift of the holder's clock.</summary>
    private static long GetPaddedDuration(Lease lease) => lease.DurationMs + (lease.DurationMs / PgTime.DriftDivisor);
}

/// <summary>What the primary knows about a lease in this interval.</summary>
internal sealed class LeaseState(Lease lease)
{
    public Lease Lease => lease;

    public long ExpiresAtMs { get; set; }

    public Action? OnEnded { get; set; }
}
