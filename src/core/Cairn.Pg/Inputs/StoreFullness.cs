namespace Cairn.Pg.Inputs;

/// <summary>How full an OSD's store is.</summary>
public enum StoreFullness
{
    /// <summary>The store accepts all writes.</summary>
    Normal = 0,

    /// <summary>The store is too full for backfill (<c>backfillfull_ratio</c>).</summary>
    BackfillFull = 1,

    /// <summary>The store accepts no more data from clients or peers. Objects can still be removed.</summary>
    Full = 2,
}
