using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Tests.Histories;

/// <summary>A message in a few words: what a newcomer has to know of it.</summary>
internal static class MessageText
{
    public static string Of(PgMessage message) => message switch
    {
        PgQuery { Kind: QueryKind.Info } => "asks what it has",
        PgQuery m => $"asks for its log after {m.Since}",
        PgNotify { Info.IsEmpty: true } => "has nothing",
        PgNotify m => $"has writes up to {m.Info.LastUpdate}{Filled(m.Info)}, and a log after {m.Info.LogTail}",
        PgLogReply m => $"log after {m.Log.Tail}:{Entries(m.Log)}{Missing(m.Missing)}",
        PgActivate { StartsBackfill: true } => "is to forget its log, and to be filled from nothing",
        PgActivate m => $"is to go on after {m.Log.Tail} with:{Entries(m.Log)}",
        PgActivateAck => "has done so, durably",
        PgHistoryUpdate m => $"all are active since {m.History.LastEpochStarted}"
            + (m.History.LastEpochClean >= m.History.LastEpochStarted ? ", and the PG is clean" : ""),
        PgRemove => "is to remove its copy",
        RepOp m => Entry(m.Entry)
            + (m.Have is not null ? ", for the log alone: it lacks the object"
                : m.LogOnly ? ", for the log alone: it is not filled so far"
                : ""),
        RepOpReply m => $"has all writes up to {m.Committed}, durably",
        LeaseRequest => "asks for a lease to serve reads",
        LeaseAck => "grants it",
        Pull m => $"asks for {m.Object.Name} at {m.Version}",
        Push m => $"{m.Object.Name} at {m.Version}, {m.Data.Sum(static d => d.Bytes.Length)} bytes",
        PushReply m => $"has {m.Object.Name} at {m.Version}, durably",
        BackfillScan m => $"asks what objects it has {(m.After is { } after ? $"after {after.Name}" : "from the first on")}",
        BackfillDigest m => $"has [{string.Join(' ', m.Objects.Select(static o => $"{o.Object.Name} at {o.Version}"))}]"
            + (m.AtEnd ? " and no more" : ""),
        BackfillRemove m => $"is to remove [{string.Join(' ', m.Objects.Select(static o => o.Name))}]",
        BackfillProgress m => $"is filled {Cursor(m.LastBackfill)}",
        BackfillProgressReply m => $"remembers that it is filled {Cursor(m.LastBackfill)}",
        ReserveRequest m => $"asks for a place among its {(m.Backfill ? "backfills" : "recoveries")}",
        ReserveGrant => "gives it a place",
        ReserveRelease => "gives the place back",
        _ => message.GetType().Name,
    };

    private static string Filled(PgInfo info) => info.IsIncomplete ? $", filled {Cursor(info.LastBackfill)}" : "";

    private static string Cursor(BackfillCursor cursor) =>
        cursor.IsComplete ? "whole" : cursor.Last is { } last ? $"up to {last.Name}" : "with nothing";

    private static string Entries(LogSegment log) =>
        log.Entries.Count == 0 ? " nothing" : string.Concat(log.Entries.Select(static e => $" [{Entry(e)}]"));

    private static string Missing(IReadOnlyList<MissingItem> missing) =>
        missing.Count == 0 ? "" : $"; lacks {string.Join(", ", missing.Select(static m => $"{m.Object.Name} at {m.Need}"))}";

    private static string Entry(LogEntry entry) => $"{entry.Version} {entry.Kind} {entry.Object?.Name}";
}
