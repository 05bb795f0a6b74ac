using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Tests.Histories;

/// <summary>Formats a short summary of a message, for readers who are new to the protocol.</summary>
internal static class PgMessageFormatter
{
    public static string Format(PgMessage message) =>
        message switch
        {
            PgQuery { Kind: QueryKind.Info } => "query info",
            PgQuery m => $"query log after {m.Since}",
            PgNotify { Info.IsEmpty: true } => "notify: empty",
            PgNotify m => $"notify: last_update {m.Info.LastUpdate}{FormatBackfill(m.Info)}, log_tail {m.Info.LogTail}",
            PgLogReply m => $"log after {m.Log.Tail}:{FormatEntries(m.Log)}{FormatMissing(m.Missing)}",
            PgActivate { StartsBackfill: true } => "activate: discard the log and backfill from the start",
            PgActivate m => $"activate: continue after {m.Log.Tail} with{FormatEntries(m.Log)}",
            PgActivateAck => "activation is durable",
            PgHistoryUpdate m => $"history: active since {m.History.LastEpochStarted}"
                + (m.History.LastEpochClean >= m.History.LastEpochStarted ? ", clean" : ""),
            PgRemove => "remove the stray copy",
            RepOp m => FormatEntry(m.Entry) + FormatLogOnly(m),
            RepOpReply m => $"committed up to {m.Committed}",
            LeaseRequest => "request read lease",
            LeaseAck => "grant read lease",
            Pull m => $"pull {m.Object.Name} at {m.Version}",
            Push m => $"push {m.Object.Name} at {m.Version}, {m.Data.Sum(static d => d.Bytes.Length)} bytes",
            PushReply m => $"push of {m.Object.Name} at {m.Version} is durable",
            BackfillScan m => $"scan objects {(m.After is { } after ? $"after {after.Name}" : "from the start")}",
            BackfillDigest m =>
                $"digest [{string.Join(' ', m.Objects.Select(static o => $"{o.Object.Name} at {o.Version}"))}]"
                    + (m.AtEnd ? ", end of list" : ""),
            BackfillRemove m => $"remove [{string.Join(' ', m.Objects.Select(static o => o.Name))}]",
            BackfillProgress m => $"backfill {FormatCursor(m.LastBackfill)}",
            BackfillProgressReply m => $"stored: backfill {FormatCursor(m.LastBackfill)}",
            ReserveRequest m => $"request {(m.Backfill ? "backfill" : "recovery")} reservation",
            ReserveGrant => "grant reservation",
            ReserveRelease => "release reservation",
            _ => message.GetType().Name,
        };

    private static string FormatBackfill(PgInfo info) =>
        info.IsIncomplete ? $", backfill {FormatCursor(info.LastBackfill)}" : "";

    private static string FormatLogOnly(RepOp write)
    {
        if (write.Have is not null)
        {
            return ", log only (object is missing)";
        }

        return write.LogOnly ? ", log only (beyond last_backfill)" : "";
    }

    private static string FormatCursor(BackfillCursor cursor)
    {
        if (cursor.IsComplete)
        {
            return "complete";
        }

        return cursor.Last is { } last ? $"up to {last.Name}" : "not started";
    }

    private static string FormatEntries(LogSegment log) =>
        log.Entries.Count == 0 ? " no entries" : string.Concat(log.Entries.Select(static e => $" [{FormatEntry(e)}]"));

    private static string FormatMissing(IReadOnlyList<MissingItem> missing) =>
        missing.Count == 0
            ? ""
            : $"; missing {string.Join(", ", missing.Select(static m => $"{m.Object.Name} at {m.Need}"))}";

    private static string FormatEntry(LogEntry entry) => $"{entry.Version} {entry.Kind} {entry.Object?.Name}";
}
