using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Tracks the PGs and objects that an OSD has told this client to back off from, because it can't serve them and has no room to queue their
/// requests. The client retries now and then. Once one request is answered, it sends all that it held back. The objecter's lock guards
/// this.
/// </summary>
internal sealed class SessionBackoffs
{
    private readonly Dictionary<PgId, uint> _orders = [];
    private readonly HashSet<(PgId Pg, ObjectId? Object)> _refused = [];

    public bool IsAny => _refused.Count > 0;

    /// <summary>
    /// The newest backoff order for the PG or one of its objects. Every request carries it, so that the OSD can recognize those that were
    /// sent before the order.
    /// </summary>
    public uint OrderFor(PgId pg) => _orders.Count > 0 && _orders.TryGetValue(pg, out uint order) ? order : OsdOp.NoBackoff;

    public bool Holds(PendingOp op) => _refused.Count > 0 && (HoldsPg(op.Target!.Pg) || _refused.Contains((op.Target.Pg, op.Object)));

    public bool HoldsPg(PgId pg) => _refused.Contains((pg, null));

    /// <param name="isOfObject">The order is for the operation's object alone: the rest of the PG is served.</param>
    public void Obey(uint order, bool isOfObject, PendingOp refused)
    {
        PgId pg = refused.Target!.Pg;
        _orders[pg] = Math.Max(order, OrderFor(pg));
        if (isOfObject)
        {
            _refused.Remove((pg, null));
        }

        _refused.Add((pg, isOfObject ? refused.Object : null));
    }

    /// <summary>Ends the backoff after an operation was answered, which shows that its object is served.</summary>
    /// <returns>Whether held operations may now be sent.</returns>
    public bool End(PendingOp answered) =>
        _refused.Count > 0 && (_refused.Remove((answered.Target!.Pg, null)) | _refused.Remove((answered.Target.Pg, answered.Object)));

    public void EndAll() => _refused.Clear();

    /// <summary>Resets the state for a new connection, on which the OSD has forgotten its orders.</summary>
    public void Clear()
    {
        _orders.Clear();
        _refused.Clear();
    }
}
