using System.Runtime.InteropServices;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Links the operations in flight on each object in the order of submission, so that each request can name the write
/// that it must not overtake (<see cref="OsdOp.Predecessor"/>). Guarded by the objecter's lock.
/// </summary>
/// <remarks>
/// A connection keeps requests in order, but a write that its PG refuses as expired is sent again after later ones. The
/// PG drops those, because their predecessor was not accepted, and they are then resent behind it.
/// </remarks>
internal sealed class ObjectOpOrder
{
    private readonly Dictionary<ObjectId, Chain> _chains = [];

    public void Add(PendingOp op)
    {
        if (!IsOrdered(op))
        {
            return;
        }

        ref Chain chain = ref CollectionsMarshal.GetValueRefOrAddDefault(_chains, op.Object!, out _);
        op.Previous = chain.Last;
        chain.Last?.Next = op;
        chain.Last = op;
        if (op.IsWrite)
        {
            chain.Writes++;
        }
    }

    public void Remove(PendingOp op)
    {
        if (!IsOrdered(op))
        {
            return;
        }

        if (op.Previous is null && op.Next is null)
        {
            _chains.Remove(op.Object!);
            return;
        }

        ref Chain chain = ref CollectionsMarshal.GetValueRefOrNullRef(_chains, op.Object!);
        if (chain.Last == op)
        {
            chain.Last = op.Previous;
        }

        if (op.IsWrite)
        {
            chain.Writes--;
        }

        op.Previous?.Next = op.Next;
        op.Next?.Previous = op.Previous;
        op.Previous = null;
        op.Next = null;
    }

    /// <summary>Returns the sequence number of the write that an operation must not overtake, or 0.</summary>
    public ulong FindPredecessor(PendingOp op)
    {
        if (op.Previous is null || _chains[op.Object!].Writes == 0)
        {
            return 0;
        }

        for (PendingOp? earlier = op.Previous; earlier is not null; earlier = earlier.Previous)
        {
            if (earlier.IsWrite)
            {
                return earlier.Sequence;
            }

            // A PG keeps no record of reads. If it drops this read, the same predecessor makes it drop what follows.
            // A notification is left out, because it may wait for much longer than the PG remembers its predecessor.
            if (earlier.Predecessor != 0 && !earlier.WaitsForClients)
            {
                return earlier.Predecessor;
            }
        }

        return 0;
    }

    /// <summary>Operations that keep a lease alive never wait for others, so they have no place in the order.</summary>
    private static bool IsOrdered(PendingOp op) => op.Object is not null && !op.KeepsAlive;

    /// <param name="Last">The newest operation on the object.</param>
    /// <param name="Writes">The number of writes among its operations.</param>
    private record struct Chain(PendingOp? Last, int Writes);
}
