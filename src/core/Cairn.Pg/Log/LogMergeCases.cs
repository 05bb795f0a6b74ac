namespace Cairn.Pg.Log;

/// <summary>
/// The cases that can occur when a log is merged. Used for diagnostics, and to verify that tests cover each case.
/// </summary>
[Flags]
internal enum LogMergeCases
{
    None = 0,

    /// <summary>The authoritative log reaches further back.</summary>
    OlderEntries = 1 << 0,

    /// <summary>The other log contained dups that are older than both logs and were not known locally.</summary>
    Dups = 1 << 1,

    /// <summary>An object was changed on another OSD and is now missing locally.</summary>
    FollowedChange = 1 << 2,

    FollowedDelete = 1 << 3,

    /// <summary>A change to an object that backfill has not reached yet.</summary>
    BeyondBackfill = 1 << 4,

    /// <summary>An object that a divergent change created is removed.</summary>
    UndoneCreation = 1 << 5,

    /// <summary>
    /// A divergent change was made to the last agreed version. The object is now missing at that version.
    /// </summary>
    UndoneChange = 1 << 6,

    /// <summary>
    /// The divergent version had not been recovered locally yet, and the agreed version is still present.
    /// </summary>
    UndoneMissing = 1 << 7,

    /// <summary>Neither the divergent version nor the agreed one is present locally.</summary>
    UndoneToOlderMissing = 1 << 8,

    /// <summary>The authoritative log has a newer change of the same object.</summary>
    UndoneByNewer = 1 << 9,
}
