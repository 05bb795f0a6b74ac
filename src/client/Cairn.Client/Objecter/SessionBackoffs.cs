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
    private readonly HashSet<(PgId Pg, ObjectId? Object)> _blocked = [];

    public bool HasAny => _blocked.Count > 0;

    /// <summary>
    /// Returns the ID of the latest backoff for the PG or one of its objects. Every request carries it, so that the OSD
    /// can recognize those that were sent before the backoff.
    /// </summary>
    public uint GetBackoffId(PgId pg) =>
        _backoffIds.Count > 0 && _backoffIds.TryGetValue(pg, out uint backoffId) ? backoffId : OsdOp.NoBackoff;

    public bool IsBlocked(PendingOp op) =>
        _blocked.Count > 0 && (IsPgBlocked(op.Target!.Pg) || _blocked.Contains((op.Target.Pg, op.Object)));

    public bool IsPgBlocked(PgId pg) => _blocked.Contains((pg, null));

    /// <param name="isObjectOnly">
    /// Whether the backoff applies only to the operation's object, while the rest of the PG is served.
    /// </param>
    public void Add(uint backoffId, bool isObjectOnly, PendingOp rejected)
    {
        PgId pg = rejected.Target!.Pg;
        _backoffIds[pg] = Math.Max(backoffId, GetBackoffId(pg));
        if (isObjectOnly)
        {
            _blocked.Remove((pg, null));
        }

        _blocked.Add((pg, isObjectOnly ? rejected.Object : null));
    }

    /// <summary>
    /// Ends the backoff after an operation has completed, which shows that its object is being served.
    /// </summary>
    /// <returns>Whether held operations may now be sent.</returns>
    public bool Release(PendingOp completed) =>
        _blocked.Count > 0
        && (_blocked.Remove((completed.Target!.Pg, null)) | _blocked.Remove((completed.Target.Pg, completed.Object)));

    public void ReleaseAll() => _blocked.Clear();

    /// <summary>Resets the state for a new connection, on which the OSD has no record of earlier backoffs.</summary>
    public void Clear()
    {
        _backoffIds.Clear();
        _blocked.Clear();
    }
}
