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

    /// <summary>Unlinks an operation from its chain, the doubly linked list of the operations on its object.</summary>
    public void Remove(PendingOp op)
    {
        if (!IsOrdered(op))
        {
            return;
        }

        bool isOnlyOpOfObject = op.Previous is null && op.Next is null;
        if (isOnlyOpOfObject)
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

    /// <summary>
    /// Finds an operation's predecessor: the earlier write to the same object that it must not overtake. The placement
    /// group (PG) drops an operation whose predecessor it has not accepted.
    /// </summary>
    /// <returns>The sequence number of that write, or 0 if there is none.</returns>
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

            // A read that has a predecessor shares it with later operations, so that the PG drops them along with the
            // read. A notification does not, because it may wait longer than the PG remembers the predecessor.
            if (PassesOnPredecessor(earlier))
            {
                return earlier.Predecessor;
            }
        }

        return 0;
    }

    /// <summary>Whether the operations that follow a read must name the same predecessor as the read did.</summary>
    /// <remarks>
    /// A read cannot be a predecessor itself, because a PG keeps no record of reads. A shared predecessor has the same
    /// effect: if the PG drops the read, it also drops what follows. A notification is left out, because it may wait
    /// for other clients for much longer than the PG remembers its predecessor.
    /// </remarks>
    private static bool PassesOnPredecessor(PendingOp read) => read.Predecessor != 0 && !read.WaitsForClients;

    /// <summary>Operations that keep a lease alive never wait for others, so they have no place in the order.</summary>
    private static bool IsOrdered(PendingOp op) => op.Object is not null && !op.KeepsAlive;

    /// <param name="Last">The newest operation on the object.</param>
    /// <param name="Writes">The number of writes among its operations.</param>
    private record struct Chain(PendingOp? Last, int Writes);
}
