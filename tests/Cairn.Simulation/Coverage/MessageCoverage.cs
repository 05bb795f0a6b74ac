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
            PgNotify m => ClassifyNotify(m),
            PgActivate m => ClassifyActivate(m),
            PgLogReply m => m.Missing.Count > 0 ? "PgLogReply with missing objects" : "PgLogReply",
            RepOp m => ClassifyRepOp(m),
            Push m => ClassifyPush(m),
            Pull m => m.From == TransferCursor.Start ? "Pull" : "Pull of a subsequent chunk",
            BackfillScan m => m.After is null ? "BackfillScan from the start" : "BackfillScan continued",
            BackfillProgress m => m.LastBackfill.IsComplete ? "BackfillProgress complete" : "BackfillProgress partial",
            ReserveRequest m => m.Backfill ? "ReserveRequest for backfill" : "ReserveRequest for recovery",
            _ => message.GetType().Name,
        };

    private static string ClassifyNotify(PgNotify notify)
    {
        if (notify.Info.IsEmpty)
        {
            return "PgNotify of an empty replica";
        }

        return notify.Info.IsIncomplete ? "PgNotify of a partially backfilled replica" : "PgNotify";
    }

    private static string ClassifyActivate(PgActivate activate)
    {
        if (activate.StartsBackfill)
        {
            return "PgActivate for backfill from the start";
        }

        return activate.Log.Entries.Count > 0 ? "PgActivate with log entries" : "PgActivate with nothing new";
    }

    private static string ClassifyRepOp(RepOp op)
    {
        if (op.Have is not null)
        {
            return "RepOp for a missing object";
        }

        if (op.Merged.Count > 0)
        {
            return "RepOp of merged writes";
        }

        return op.LogOnly ? "RepOp beyond last_backfill" : $"RepOp {op.Entry.Kind}";
    }

    private static string ClassifyPush(Push push)
    {
        if (push.Newest != Eversion.Zero)
        {
            return "Push of a long clone chain";
        }

        if (push.CloneInfo is { Snapshot: not ObjectId.Head })
        {
            return "Push of a snapshot clone";
        }

        if (push.Since != Eversion.Zero)
        {
            return "Push of changed ranges";
        }

        bool isLastChunk = push.Next is null;
        if (push.From == TransferCursor.Start)
        {
            return isLastChunk ? "Push of a complete object" : "Push of a first chunk";
        }

        return isLastChunk ? "Push of a last chunk" : "Push of a middle chunk";
    }
}
