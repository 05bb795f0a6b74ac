namespace Cairn.Simulation.Backups;

/// <summary>What a <see cref="HostileTarget"/> does. The last three kinds are permanent.</summary>
internal enum TargetFault
{
    /// <summary>Requests fail, before or after they have taken effect.</summary>
    FailsRequests,

    /// <summary>Listings omit files that can be read.</summary>
    OmitsEntries,

    /// <summary>Files can be neither listed nor read.</summary>
    HidesFiles,

    /// <summary>The target looks empty, and refuses changes.</summary>
    Disappears,

    /// <summary>Writes fail until files have been deleted.</summary>
    FillsUp,

    LosesFile,

    FlipsBit,

    /// <summary>A file gets the content of another one of its kind.</summary>
    MisplacesFile,
}
