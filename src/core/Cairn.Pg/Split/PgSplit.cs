using Cairn.Maps;

namespace Cairn.Pg.Split;

/// <summary>Computes the parents and children of the splits that occur when a pool's <c>pg_num</c> increases.</summary>
public static class PgSplit
{
    /// <summary>
    /// Returns the PG that held this one's objects when the pool had <paramref name="pgNum"/> PGs: itself, or the
    /// ancestor that it was split from.
    /// </summary>
    public static PgId GetAncestor(PgId pg, uint pgNum)
    {
        uint seed = ObjectHash.StableMod(pg.Seed, pgNum, ObjectHash.GetPgNumMask(pgNum));
        return pg with { Seed = seed };
    }

    /// <summary>Returns the PGs that are split from this one when <c>pg_num</c> increases, ordered by seed.</summary>
    public static IEnumerable<PgId> GetChildren(PgId pg, uint oldPgNum, uint newPgNum)
    {
        for (uint seed = oldPgNum; seed < newPgNum; seed++)
        {
            PgId candidate = pg with { Seed = seed };
            if (GetAncestor(candidate, oldPgNum) == pg)
            {
                yield return candidate;
            }
        }
    }

    /// <summary>Whether the PG is a parent or a child in that split.</summary>
    public static bool IsAffected(PgId pg, uint oldPgNum, uint newPgNum)
    {
        if (oldPgNum == newPgNum)
        {
            return false;
        }

        bool isChild = pg.Seed >= oldPgNum;
        return isChild || GetChildren(pg, oldPgNum, newPgNum).Any();
    }
}
