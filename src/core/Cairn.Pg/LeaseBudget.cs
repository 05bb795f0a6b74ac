namespace Cairn.Pg;

/// <summary>
/// Limits the memory that each entity's locks, watches and notifications take in the PGs of one shard.
/// </summary>
/// <remarks>The framework's rate limiters use locks and clocks, which the core must not.</remarks>
public sealed class LeaseBudget
{
    /// <summary>The charge for a lease, which covers the longest object name. An entity can thus have 8,192.</summary>
    internal const long LeaseBytes = 8 << 10;

    private const long MaxBytes = 64 << 20;

    private readonly Dictionary<string, long> _used = [];

    internal bool HasRoom(string entity, long bytes) => _used.GetValueOrDefault(entity) + bytes <= MaxBytes;

    /// <summary>Adds to the memory that an entity uses. A negative number of bytes releases memory.</summary>
    internal void Charge(string entity, long bytes)
    {
        long used = _used.GetValueOrDefault(entity) + bytes;
        _used[entity] = used;
        if (used == 0)
        {
            _used.Remove(entity);
        }
    }
}
