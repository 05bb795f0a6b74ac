namespace Cairn.Maps;

/// <summary>Maps an object to its PG, and a PG to its OSDs.</summary>
public sealed partial record OsdMap
{
    /// <summary>Returns the PG of an object in a pool.</summary>
    /// <param name="pool">The pool, which must exist.</param>
    /// <param name="hash">The hash of the object's name and namespace, from <see cref="ObjectHash.Compute"/>.</param>
    public PgId ObjectToPg(long pool, uint hash)
    {
        if (!Pools.TryGetValue(pool, out Pool? found))
        {
            throw new ArgumentException($"pool {pool} does not exist in {Epoch}", nameof(pool));
        }

        uint seed = ObjectHash.StableMod(hash, found.PgNum, ObjectHash.GetPgNumMask(found.PgNum));
        return new PgId(pool, seed);
    }

    /// <inheritdoc cref="ObjectToPg(long, uint)"/>
    public PgId ObjectToPg(long pool, string nspace, string name) => ObjectToPg(pool, ObjectHash.Compute(nspace, name));

    /// <summary>
    /// Returns the OSDs that store a PG and the one that serves it. The sets are empty if the pool does not exist or
    /// the PG is beyond its <c>pg_num</c>.
    /// </summary>
    public PgMapping MapPg(PgId pg) => PgPlacement.ComputeMapping(this, pg);
}
