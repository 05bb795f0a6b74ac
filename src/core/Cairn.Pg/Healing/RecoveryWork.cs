namespace Cairn.Pg.Healing;

/// <summary>The background work of an active primary.</summary>
internal enum RecoveryWork
{
    None,

    /// <summary>Recovers the objects in the missing sets, by the log.</summary>
    Recovery,

    /// <summary>Backfills incomplete copies, by scanning the objects.</summary>
    Backfill,

    /// <summary>Backfill is complete, and the primary is asking the monitor to let the up set serve.</summary>
    WaitPgTemp,
}
