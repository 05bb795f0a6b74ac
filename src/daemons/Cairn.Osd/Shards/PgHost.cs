using System.Runtime.CompilerServices;
using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Hosting;

namespace Cairn.Osd.Shards;

/// <summary>A PG in its shard, with the buffers that its unfinished work needs.</summary>
internal sealed class PgHost(PlacementGroup group) : HostedPg(group)
{
    private readonly Queue<(ulong Token, LentBuffer Buffer)> _untilDurable = new();
    private ConditionalWeakTable<IFrameSink, Backoffs>? _backoffs;

    /// <summary>The token of the last transaction that was submitted to the store.</summary>
    public ulong LastToken { get; set; }

    public long WakeAtMs { get; set; } = long.MaxValue;

    /// <summary>Whether the PG was making clients wait at the last check, a second ago.</summary>
    public bool LetClientsWait { get; set; }

    /// <summary>
    /// Orders a client to back off from the PG, or from one object that no copy has, if waiting requests take much of the OSD's memory. If
    /// they took all of it, requests for other PGs could not be read either.
    /// </summary>
    /// <returns>The order. Null: the request may come in.</returns>
    public BackoffOrder? BackOff(ClientRequest request, ReceiveBudget budget)
    {
        OsdOp op = request.Op;
        if (_backoffs is not null && _backoffs.TryGetValue(request.Connection, out Backoffs? given) && given.Refuse(op) is { } order)
        {
            return order;
        }

        if (op.Backoff == 0 || !budget.IsHalfUsed)
        {
            return null;
        }

        bool isOfObject = !Group.LetsClientsWait;
        return isOfObject && !Group.IsUnfound(op.Object) ? null : BackoffsOf(request).Give(op, isOfObject);
    }

    /// <summary>Makes an order for a request that had come in, and that the PG now returns.</summary>
    public uint OrderBackoff(ClientRequest request) => BackoffsOf(request).Give(request.Op, isOfObject: false).Number;

    private Backoffs BackoffsOf(ClientRequest request) => (_backoffs ??= []).GetValue(request.Connection, static _ => new Backoffs());

    /// <summary>Keeps a buffer until the transaction with this token is durable.</summary>
    public void KeepUntilDurable(ulong token, LentBuffer buffer) => _untilDurable.Enqueue((token, buffer));

    /// <summary>Releases the buffers that were kept for transactions up to this one.</summary>
    public void Durable(ulong token, LentBuffers buffers)
    {
        while (_untilDurable.TryPeek(out (ulong Token, LentBuffer Buffer) kept) && kept.Token <= token)
        {
            _untilDurable.Dequeue();
            buffers.Unregister(kept.Buffer);
        }
    }
}
