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
    private (byte[] Bytes, Lease[] Leases) _decoded = ([], []);
    private long? _servingSinceMs;
    private long _sweepAtMs;

    /// <summary>The primary's clock, which can be compared only within one interval.</summary>
    public Eversion Now => clock();

    private long NowMs => (long)Now.Version;

    /// <summary>Decodes an object's leases. The last result is kept, because all its watchers ask in turn.</summary>
    public Lease[] Decode(ReadOnlyMemory<byte>? xattr) =>
        xattr is not { } bytes ? []
        : bytes.Span.SequenceEqual(_decoded.Bytes) ? _decoded.Leases
        : (_decoded = (bytes.ToArray(), [.. LeaseList.Parser.ParseFrom(bytes.Span).Leases])).Leases;

    public bool IsLive(ObjectId id, Lease lease) =>
        lease.DurationMs == 0 || NowMs < (Find(id, lease.Id)?.ExpiresAtMs ?? GetInitialExpiry(lease));

    public LeaseState? Find(ObjectId id, ulong lease) => _objects.GetValueOrDefault(id)?.GetValueOrDefault(lease);

    public bool HasRoomFor(Lease lease) =>
        lease.DurationMs == 0 || budget.HasRoom(lease.Entity, LeaseBudget.LeaseBytes);

    /// <summary>
    /// Returns the state of a lease that expires, and creates it if this primary has not seen the lease yet.
    /// </summary>
    public LeaseState Track(ObjectId id, Lease lease)
    {
        if (Find(id, lease.Id) is not { } state)
        {
            _objects.TryAdd(id, []);
            _objects[id].Add(lease.Id, state = new LeaseState(lease) { ExpiresAtMs = GetInitialExpiry(lease) });
            budget.Charge(lease.Entity, LeaseBudget.LeaseBytes);
        }

        return state;
    }

    public void Renew(ObjectId id, Lease lease)
    {
        if (lease.DurationMs > 0)
        {
            Track(id, lease).ExpiresAtMs = NowMs + GetPaddedDuration(lease);
        }
    }

    public void End(ObjectId id, ulong lease)
    {
        if (
            _objects.TryGetValue(id, out Dictionary<ulong, LeaseState>? states)
            && states.Remove(lease, out LeaseState? state)
        )
        {
            _ = states.Count == 0 && _objects.Remove(id);
            budget.Charge(state.Lease.Entity, -LeaseBudget.LeaseBytes);
            state.OnEnded?.Invoke();
        }
    }

    /// <summary>Called when an object is removed.</summary>
    public void EndAll(ObjectId id) => _objects.GetValueOrDefault(id)?.Keys.ToList().ForEach(lease => End(id, lease));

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
        (_servingSinceMs, _decoded) = (null, ([], []));
    }

    private void EndWhere(Func<LeaseState, bool> match) =>
        _objects
            .SelectMany(o => o.Value.Values.Where(match).Select(state => (Object: o.Key, state.Lease.Id)))
            .ToList()
            .ForEach(lease => End(lease.Object, lease.Id));

    private long GetInitialExpiry(Lease lease) => (_servingSinceMs ??= NowMs) + GetPaddedDuration(lease);

    private static long GetPaddedDuration(Lease lease) => lease.DurationMs + (lease.DurationMs / PgTime.DriftDivisor);
}

/// <summary>What the primary knows about a lease in this interval.</summary>
internal sealed class LeaseState(Lease lease)
{
    public Lease Lease => lease;

    public long ExpiresAtMs { get; set; }

    public Action? OnEnded { get; set; }
}
