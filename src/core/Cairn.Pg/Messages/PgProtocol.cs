namespace Cairn.Pg.Messages;

/// <summary>
/// The versions of the protocol between replicas. Each replica reports its version in its peering messages, so that it is never sent a
/// message that it would misinterpret.
/// </summary>
public static class PgProtocol
{
    /// <summary>
    /// A replica can be sent only the changes since the version that it has (<see cref="Push.Since"/>), and can log a write to an object
    /// that it is missing (<see cref="RepOp.Have"/>).
    /// </summary>
    public const uint DeltaRecovery = 1;

    /// <summary>Objects can have snapshot clones. The monitors ensure that no OSD below this version serves a PG with snapshots.</summary>
    public const uint Clones = 2;

    /// <summary>A replica can be sent an object's clones ahead of its head (<see cref="Push.Newest"/>).</summary>
    public const uint ClonesFirst = 3;

    /// <summary>A replica can be sent only the omap keys that changed (<see cref="Push.RemovedOmapKeys"/>).</summary>
    public const uint OmapDelta = 4;

    /// <summary>After a recount, the primary sends the new counts with a log entry, so the replicas need not count.</summary>
    public const uint ReplicatedRecount = 5;

    public const uint Newest = ReplicatedRecount;
}
