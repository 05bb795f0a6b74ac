namespace Cairn.Pg.Inputs;

/// <summary>What an OSD's store has room for.</summary>
public enum StoreRoom
{
    /// <summary>All.</summary>
    Enough = 0,

    /// <summary>There is no room for backfill (<c>backfillfull_ratio</c>).</summary>
    BackfillFull = 1,

    /// <summary>There is no room for more data from clients or from other copies. Removing still works.</summary>
    Full = 2,
}
