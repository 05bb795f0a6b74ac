using Cairn.Objects;

namespace Cairn.Pg.Log;

/// <summary>The changes that a merge made, which must be persisted.</summary>
internal sealed class LogMergeResult
{
    /// <summary>The newest version that the two logs have in common.</summary>
    public Eversion CommonVersion { get; set; }

    public LogMergeCases Cases { get; set; }

    /// <summary>The older entries that were added at the tail.</summary>
    public List<LogEntry> Extended { get; init; } = [];

    public List<DupEntry> Dups { get; init; } = [];

    public List<LogEntry> Divergent { get; set; } = [];

    public List<LogEntry> Added { get; } = [];

    /// <summary>
    /// The added entries whose changes the copy still has, from before an earlier merge removed them.
    /// </summary>
    public SortedSet<Eversion> Restored { get; } = [];

    /// <summary>
    /// Objects whose local copy must be removed, because they were deleted or contain a divergent change.
    /// </summary>
    public SortedSet<ObjectId> Removed { get; } = [];

    /// <summary>Objects whose entry in the missing set may have changed.</summary>
    public SortedSet<ObjectId> AffectedObjects { get; } = [];
}
