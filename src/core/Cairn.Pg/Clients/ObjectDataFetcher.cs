using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Locking;
using Cairn.Pg.Ops;
using Cairn.Pg.Recovery;

namespace Cairn.Pg.Clients;

/// <summary>Reads the data that operations need from disk, and handles read errors on the local copy.</summary>
internal sealed class ObjectDataFetcher(PgContext pg, RecoveryScheduler recovery)
{
    /// <param name="callback">Receives the error, or null if there is none, and the data.</param>
    public void Fetch(WaitingOp op, ObjectId id, OpOutcome outcome, Action<string?, FetchedData> callback)
    {
        ObjectId state = outcome.RequiredObject ?? id;
        ObjectStat? before = outcome.Before;
        pg.Backend.Read(op, state, outcome.RequiredExtents, (error, extents) =>
            callback(error, new FetchedData(before, extents))
        );
    }

    /// <summary>Marks the unreadable local copy as missing, so that it is recovered from another replica.</summary>
    /// <returns>Whether an intact replica may exist. If so, the operation waits for recovery.</returns>
    public bool TryRepair(ObjectId id, string error)
    {
        pg.LogEvent(PgEventLevel.Error, $"cannot read {id}: {error}");
        return recovery.TryRepairLocalCopy(id);
    }
}
