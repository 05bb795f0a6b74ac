using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Tracks the PGs and objects for which an OSD has requested a backoff, because it cannot serve them and has no
/// capacity to queue their requests. The client retries periodically, and sends everything that it held back once one
/// request succeeds. Guarded by the objecter's lock.
/// </summary>
internal sealed class SessionBackoffs
{
    private readonly Dictionary<PgId, uint> _backoffIds = [];
    private readonly HashSet<BackoffScope> _blocked = [];

    public bool HasAny => _blocked.Count > 0;

    /// <summary>
    /// Returns the ID of the latest backoff for the PG or one of its objects. Every request carries it, so that the OSD
    /// can recognize those that were sent before the backoff.
    /// </summary>
    public uint GetBackoffId(PgId pg)
    {
        if (_backoffIds.Count > 0 && _backoffIds.TryGetValue(pg, out uint backoffId))
        {
            return backoffId;
        }

        return OsdOp.NoBackoff;
    }

    public bool IsBlocked(PendingOp op)
    {
        if (!HasAny)
        {
            return false;
        }

        PgId pg = op.Target!.Pg;
        return IsPgBlocked(pg) || _blocked.Contains(new BackoffScope(pg, op.Object));
    }

    public bool IsPgBlocked(PgId pg) => _blocked.Contains(BackoffScope.EntirePg(pg));

    /// <summary>Records a backoff for the entire PG of the rejected operation.</summary>
    public void BlockPg(uint backoffId, PendingOp rejected)
    {
        PgId pg = rejected.Target!.Pg;
        RecordBackoffId(pg, backoffId);
        _blocked.Add(BackoffScope.EntirePg(pg));
    }

    /// <summary>
    /// Records a backoff for only the object of the rejected operation. The OSD serves the rest of the PG, so a backoff
    /// for the entire PG ends.
    /// </summary>
    public void BlockObject(uint backoffId, PendingOp rejected)
    {
        PgId pg = rejected.Target!.Pg;
        RecordBackoffId(pg, backoffId);
        _blocked.Remove(BackoffScope.EntirePg(pg));
        _blocked.Add(new BackoffScope(pg, rejected.Object));
    }

    /// <summary>
    /// Ends the backoff after an operation has completed, which shows that its object is being served.
    /// </summary>
    /// <returns>Whether held operations may now be sent.</returns>
    public bool Release(PendingOp completed)
    {
        if (!HasAny)
        {
            return false;
        }

        PgId pg = completed.Target!.Pg;
        bool wasPgBlocked = _blocked.Remove(BackoffScope.EntirePg(pg));
        bool wasObjectBlocked = _blocked.Remove(new BackoffScope(pg, completed.Object));
        return wasPgBlocked || wasObjectBlocked;
    }

    public void ReleaseAll() => _blocked.Clear();

    /// <summary>Resets the state for a new connection, on which the OSD has no record of earlier backoffs.</summary>
    public void Clear()
    {
        _backoffIds.Clear();
        _blocked.Clear();
    }

    private void RecordBackoffId(PgId pg, uint backoffId) => _backoffIds[pg] = Math.Max(backoffId, GetBackoffId(pg));

    /// <summary>What a backoff applies to: one object, or the entire PG if the object is null.</summary>
    private readonly record struct BackoffScope(PgId Pg, ObjectId? Object)
    {
        public static BackoffScope EntirePg(PgId pg) => new(pg, null);
    }
}
