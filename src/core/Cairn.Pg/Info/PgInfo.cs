using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Info;

/// <summary>Summarizes one copy of a PG: how far its log goes, and what it knows of the PG's history.</summary>
/// <remarks>Source: Ceph, <c>pg_info_t</c>.</remarks>
public sealed record PgInfo
{
    public required PgId Pg { get; init; }

    /// <summary>Version of the newest log entry.</summary>
    public Eversion LastUpdate { get; init; }

    /// <summary>The copy has applied every change up to this version.</summary>
    public Eversion LastComplete { get; init; }

    /// <summary>The log holds the entries after this version.</summary>
    public Eversion LogTail { get; init; }

    /// <summary>The epoch of the last activation that this copy has stored.</summary>
    public Epoch LastEpochStarted { get; init; }

    public Epoch LastIntervalStarted { get; init; }

    public BackfillCursor LastBackfill { get; init; } = BackfillCursor.Complete;

    public PgHistory History { get; init; } = new();

    public long ObjectCount { get; init; }

    public long Bytes { get; init; }

    /// <summary>Whether the OSD has no copy of the PG, or one that was never written or activated.</summary>
    public bool IsEmpty => LastUpdate == Eversion.Zero && LastEpochStarted == Epoch.None;

    public bool IsIncomplete => !LastBackfill.IsComplete;

    /// <summary>Whether the copy has no missing objects.</summary>
    public bool IsWhole => LastComplete == LastUpdate;

    /// <summary>Whether a log with this tail reaches back far enough to bring the copy up to date.</summary>
    public bool CanGoOnFrom(Eversion logTail) => LastUpdate >= logTail;

    public override string ToString() =>
        $"{Pg} lu {LastUpdate} tail {LogTail} les {LastEpochStarted.Value}/{History.LastEpochStarted.Value} "
        + $"lb {LastBackfill} objects {ObjectCount}";
}
