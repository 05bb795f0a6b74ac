namespace Cairn.Maps.Losses;

/// <summary>Determines which objects some losses can have affected.</summary>
/// <remarks>
/// The names in a PG that was lost as a whole are unknown, but the PG of any name can be computed. So whatever knows
/// the names of its own objects, such as a volume or a bucket, can find out which of them are affected.
/// </remarks>
public sealed class LossScope
{
    /// <summary>The PGs for which the names of the lost objects are unknown.</summary>
    private readonly HashSet<(PgId Pg, uint PgNum)> _pgs = [];

    /// <summary>The PG counts that occur in <see cref="_pgs"/>, by pool.</summary>
    private readonly Dictionary<long, HashSet<uint>> _pgCounts = [];

    /// <summary>The lost objects that are known by name, by pool and namespace.</summary>
    private readonly Dictionary<(long Pool, string Namespace), HashSet<string>> _objects = [];

    private readonly HashSet<long> _pools = [];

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
    public bool HasUnnamedObjects(long pool) => _pgCounts.ContainsKey(pool);

    /// <summary>Lists the lost objects of a namespace that are known by name, in no particular order.</summary>
    public IEnumerable<string> ListNames(long pool, string nspace) => _objects.GetValueOrDefault((pool, nspace)) ?? [];

    /// <summary>Whether an object was affected, provided that it existed at the time.</summary>
    public bool Includes(long pool, string nspace, string name) =>
        IsNamed(pool, nspace, name) || IsInLostPg(pool, nspace, name);

    /// <summary>Whether a record lists an object by its name.</summary>
    public bool IsNamed(long pool, string nspace, string name) =>
        _objects.TryGetValue((pool, nspace), out var names) && names.Contains(name);

    private bool IsInLostPg(long pool, string nspace, string name)
    {
        if (!_pgCounts.TryGetValue(pool, out var counts))
        {
            return false;
        }

        uint hash = ObjectHash.Compute(nspace, name);
        foreach (uint pgNum in counts)
        {
            var pg = new PgId(pool, ObjectHash.StableMod(hash, pgNum, ObjectHash.GetPgNumMask(pgNum)));
            if (_pgs.Contains((pg, pgNum)))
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
            _pgs.Add((loss.Pg, loss.PgNum));
            _pgCounts.TryAdd(pool, []);
            _pgCounts[pool].Add(loss.PgNum);
        }

        foreach (LostObject lost in loss.Objects)
        {
            _objects.TryAdd((pool, lost.Namespace), []);
            _objects[(pool, lost.Namespace)].Add(lost.Name);
        }
    }
}
