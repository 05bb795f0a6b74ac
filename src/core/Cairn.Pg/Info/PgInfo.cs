using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Info;

/// <summary>Summarizes one replica of a PG: the bounds of its log, and what it knows of the PG's history.</summary>
/// <remarks>Source: Ceph, <c>pg_info_t</c>.</remarks>
public sealed record PgInfo
{
    public required PgId Pg { get; init; }

    /// <summary>The version of the newest log entry.</summary>
    public Eversion LastUpdate { get; init; }

    /// <summary>The version up to which the replica has applied every change.</summary>
    public Eversion LastComplete { get; init; }

    /// <summary>The version after which the log contains every entry.</summary>
    public Eversion LogTail { get; init; }

    /// <summary>The epoch of the last activation that this replica has stored.</summary>
    public Epoch LastEpochStarted { get; init; }

    public Epoch LastIntervalStarted { get; init; }

    public BackfillCursor LastBackfill { get; init; } = BackfillCursor.Complete;

    public PgHistory History { get; init; } = new();

    public long ObjectCount { get; init; }

    public long Bytes { get; init; }

    /// <summary>Whether the OSD has no copy of the PG, or one that was never written or activated.</summary>
    public bool IsEmpty => LastUpdate == Eversion.Zero && LastEpochStarted == Epoch.None;

    /// <summary>Whether this is the reply of an OSD that has no copy of the PG, and so knows none of its history.</summary>
    public bool IsAbsent => IsEmpty && History.SameIntervalSince == Epoch.None;

    public bool IsIncomplete => !LastBackfill.IsComplete;

    /// <summary>Whether the replica has no missing objects.</summary>
    public bool HasNoMissing => LastComplete == LastUpdate;

    /// <summary>Whether a log with this tail reaches back far enough to bring the replica up to date.</summary>
    public bool IsContiguousWith(Eversion logTail) => LastUpdate >= logTail;

    public override string ToString() =>
        $"{Pg} lu {LastUpdate} tail {LogTail} les {LastEpochStarted.Value}/{History.LastEpochStarted.Value} "
        + $"lb {LastBackfill} objects {ObjectCount}";
}
