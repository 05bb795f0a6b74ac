namespace Cairn.Pg.Healing;

/// <summary>What an active primary is busy with besides its clients.</summary>
internal enum RecoveryWork
{
    None,

    /// <summary>By the log: objects in missing sets.</summary>
    Recovery,

    /// <summary>By scan: copies that are not filled.</summary>
    Backfill,

    /// <summary>Backfill is complete, and the primary is asking the monitor to let the up set serve.</summary>
    WaitPgTemp,
}
