namespace Cairn.Pg.RecoveryControl;

/// <summary>The background work of an active primary.</summary>
internal enum RecoveryPhase
{
    None,

    /// <summary>Log-based recovery of the objects in the missing sets.</summary>
    Recovery,

    /// <summary>Backfill of incomplete replicas by scanning all objects.</summary>
    Backfill,

    /// <summary>
    /// Backfill is complete, and the primary is waiting for the monitor to make the up set the acting set.
    /// </summary>
    WaitPgTemp,
}
