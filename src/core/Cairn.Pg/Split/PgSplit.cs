using Cairn.Maps;

namespace Cairn.Pg.Split;

/// <summary>Computes the parents and children of the splits that occur when a pool's <c>pg_num</c> increases.</summary>
public static class PgSplit
{
    /// <summary>
    /// Returns the PG that held this one's objects when the pool had <paramref name="pgNum"/> PGs: itself, or the
    /// ancestor that it was split from.
    /// </summary>
    public static PgId GetAncestor(PgId pg, uint pgNum) =>
        pg with
        {
            Seed = ObjectHash.StableMod(pg.Seed, pgNum, ObjectHash.GetPgNumMask(pgNum)),
        };

    /// <summary>Returns the PGs that are split from this one when <c>pg_num</c> increases, ordered by seed.</summary>
    public static IEnumerable<PgId> GetChildren(PgId pg, uint oldPgNum, uint newPgNum)
    {
        for (uint seed = oldPgNum; seed < newPgNum; seed++)
        {
            if (GetAncestor(pg with { Seed = seed }, oldPgNum) == pg)
            {
                yield return pg with
                {
                    Seed = seed,
                };
            }
        }
    }

    /// <summary>Whether the PG is a parent or a child in that split.</summary>
    public static bool IsAffected(PgId pg, uint oldPgNum, uint newPgNum) =>
        oldPgNum != newPgNum && (pg.Seed >= oldPgNum || GetChildren(pg, oldPgNum, newPgNum).Any());
}
