namespace Cairn.Maps;

/// <summary>Maps an object to its PG, and a PG to its OSDs.</summary>
public sealed partial record OsdMap
{
    /// <summary>The PG of an object in a pool.</summary>
    /// <param name="pool">Must exist.</param>
    /// <param name="hash">Of the object's name and namespace: <see cref="ObjectHash.Compute"/>.</param>
    public PgId ObjectToPg(long pool, uint hash)
    {
        Pool found = RequirePool(pool);
        return new PgId(pool, ObjectHash.StableMod(hash, found.PgNum, ObjectHash.MaskFor(found.PgNum)));
    }

    /// <inheritdoc cref="ObjectToPg(long, uint)"/>
    public PgId ObjectToPg(long pool, string nspace, string name) => ObjectToPg(pool, ObjectHash.Compute(nspace, name));

    /// <summary>Which OSDs hold a PG, and who serves it. Empty sets for a PG of no pool, or beyond the pool's <c>pg_num</c>.</summary>
    public PgMapping MapPg(PgId pg) => PgPlacement.Place(this, pg);

    private Pool RequirePool(long pool) =>
        Pools.TryGetValue(pool, out Pool? found) ? found : throw new ArgumentException($"there is no pool {pool} in {Epoch}", nameof(pool));
}
