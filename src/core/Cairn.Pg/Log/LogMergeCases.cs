namespace Cairn.Pg.Log;

/// <summary>The cases that can occur when a log is merged. They serve diagnostics, and show that tests have covered each.</summary>
[Flags]
internal enum LogMergeCases
{
    None = 0,

    /// <summary>The authoritative log reaches further back.</summary>
    OlderEntries = 1 << 0,

    /// <summary>The other log knew of requests that are older than both logs, and were not known here.</summary>
    Dups = 1 << 1,

    /// <summary>An object was changed elsewhere, and is now missing here.</summary>
    FollowedChange = 1 << 2,

    FollowedDelete = 1 << 3,

    /// <summary>A change to an object that backfill has not reached yet.</summary>
    BeyondBackfill = 1 << 4,

    /// <summary>An object that a divergent change created is removed.</summary>
    UndoneCreation = 1 << 5,

    /// <summary>A divergent change was made to the last agreed version. The object is now missing at that version.</summary>
    UndoneChange = 1 << 6,

    /// <summary>The divergent version had not arrived here yet, and the agreed version is still here.</summary>
    UndoneMissing = 1 << 7,

    /// <summary>Neither the divergent version nor the agreed one is here.</summary>
    UndoneToOlderMissing = 1 << 8,

    /// <summary>The authoritative log has a newer change of the same object.</summary>
    UndoneByNewer = 1 << 9,
}
