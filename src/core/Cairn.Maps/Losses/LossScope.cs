namespace Cairn.Maps.Losses;

/// <summary>Determines which objects some losses can have affected.</summary>
/// <remarks>
/// The names in a PG that was lost as a whole are unknown, but the PG of any name can be computed. So whatever knows
/// the names of its own objects, such as a volume or a bucket, can find out which of them are affected. Each query
/// takes the time at which that owner was created, because an earlier loss cannot have affected it.
/// </remarks>
public sealed class LossScope
{
    /// <summary>The time of the last loss in each PG for which the names of the lost objects are unknown.</summary>
    private readonly Dictionary<(PgId Pg, uint PgNum), long> _pgs = [];

    /// <summary>The PG counts that occur in <see cref="_pgs"/>, each with the time of its last loss, by pool.</summary>
    private readonly Dictionary<long, Dictionary<uint, long>> _pgCounts = [];

    /// <summary>The time of the last loss of each object that is known by name, by pool and namespace.</summary>
    private readonly Dictionary<(long Pool, string Namespace), Dictionary<string, long>> _objects = [];

    private readonly HashSet<long> _pools = [];

    /// <param name="losses">Oldest first.</param>
    public LossScope(IEnumerable<LossRecord> losses)
    {
        foreach (LossRecord loss in losses)
        {
            Add(loss);
        }
    }

    public bool IsEmpty => _pools.Count == 0;

    public bool HasLossIn(long pool) => _pools.Contains(pool);

    /// <summary>Whether a pool has lost objects that <see cref="ListNames"/> does not know.</summary>
    public bool HasUnnamedObjects(long pool, long createdUnixMs) =>
        _pgCounts.TryGetValue(pool, out var counts) && counts.Values.Any(lostAt => lostAt >= createdUnixMs);

    /// <summary>Lists the lost objects of a namespace that are known by name, in no particular order.</summary>
    public IEnumerable<string> ListNames(long pool, string nspace, long createdUnixMs)
    {
        if (!_objects.TryGetValue((pool, nspace), out var names))
        {
            return [];
        }

        return names.Where(name => name.Value >= createdUnixMs).Select(static name => name.Key);
    }

    /// <summary>Whether an object was affected, provided that it existed at the time.</summary>
    public bool Includes(long pool, string nspace, string name, long createdUnixMs) =>
        IsNamed(pool, nspace, name, createdUnixMs) || IsInLostPg(pool, nspace, name, createdUnixMs);

    private bool IsNamed(long pool, string nspace, string name, long createdUnixMs)
    {
        if (!_objects.TryGetValue((pool, nspace), out var names))
        {
            return false;
        }

        return names.TryGetValue(name, out long lostAt) && lostAt >= createdUnixMs;
    }

    private bool IsInLostPg(long pool, string nspace, string name, long createdUnixMs)
    {
        if (!_pgCounts.TryGetValue(pool, out var counts))
        {
            return false;
        }

        uint hash = ObjectHash.Compute(nspace, name);
        foreach (uint pgNum in counts.Keys)
        {
            var pg = new PgId(pool, ObjectHash.StableMod(hash, pgNum, ObjectHash.GetPgNumMask(pgNum)));
            if (_pgs.TryGetValue((pg, pgNum), out long lostAt) && lostAt >= createdUnixMs)
            {
                return true;
            }
        }

        return false;
    }

    private void Add(LossRecord loss)
    {
        long pool = loss.Pg.Pool;
        _pools.Add(pool);
        if (loss.IsOfWholePg || loss.HasUnlistedObjects)
        {
            _pgs[(loss.Pg, loss.PgNum)] = loss.UnixMs;
            _pgCounts.TryAdd(pool, []);
            _pgCounts[pool][loss.PgNum] = loss.UnixMs;
        }

        foreach (LostObject lost in loss.Objects)
        {
            _objects.TryAdd((pool, lost.Namespace), []);
            _objects[(pool, lost.Namespace)][lost.Name] = loss.UnixMs;
        }
    }
}
