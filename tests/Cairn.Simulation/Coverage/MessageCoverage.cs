using Cairn.Objects;
using Cairn.Pg.Messages;
using Cairn.Pg.Recovery;

namespace Cairn.Simulation.Coverage;

/// <summary>
/// Classifies a message by protocol path. Its type alone would not distinguish a complete object from a chunk.
/// </summary>
public static class MessageCoverage
{
    public static string Classify(PgMessage message) =>
        message switch
        {
            PgQuery m => $"PgQuery {m.Kind}",
            PgNotify m => m.Info.IsEmpty ? "PgNotify of an empty replica"
            : m.Info.IsIncomplete ? "PgNotify of a partially backfilled replica"
            : "PgNotify",
            PgActivate m => m.StartsBackfill ? "PgActivate for backfill from the start"
            : m.Log.Entries.Count > 0 ? "PgActivate with log entries"
            : "PgActivate with nothing new",
            PgLogReply m => m.Missing.Count > 0 ? "PgLogReply with missing objects" : "PgLogReply",
            RepOp { Have: not null } => "RepOp for a missing object",
            RepOp m => m.LogOnly ? "RepOp beyond last_backfill" : $"RepOp {m.Entry.Kind}",
            Push m when m.Newest != Eversion.Zero => "Push of a long clone chain",
            Push { CloneInfo.Snapshot: not ObjectId.Head } => "Push of a snapshot clone",
            Push m when m.Since != Eversion.Zero => "Push of changed ranges",
            Push m => (m.From == TransferCursor.Start, m.Next is null) switch
            {
                (true, true) => "Push of a complete object",
                (true, false) => "Push of a first chunk",
                (false, false) => "Push of a middle chunk",
                (false, true) => "Push of a last chunk",
            },
            Pull m => m.From == TransferCursor.Start ? "Pull" : "Pull of a subsequent chunk",
            BackfillScan m => m.After is null ? "BackfillScan from the start" : "BackfillScan continued",
            BackfillProgress m => m.LastBackfill.IsComplete ? "BackfillProgress complete" : "BackfillProgress partial",
            ReserveRequest m => m.Backfill ? "ReserveRequest for backfill" : "ReserveRequest for recovery",
            _ => message.GetType().Name,
        };
}
