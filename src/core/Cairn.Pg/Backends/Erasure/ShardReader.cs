using Cairn.Common;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Runs the primary's gathers: it sends their reads, and passes each reply and tick on to them.</summary>
internal sealed class ShardReader(ErasureBackend backend, PgContext pg, ShardServer server)
{
    /// <summary>The running attempts. Each has a sequence number of its own, and one for each of its reads.</summary>
    private readonly SortedDictionary<ulong, ShardGather> _gathers = [];

    private ulong _sequence;

    public HedgeBudget HedgeBudget { get; } = new();

    /// <summary>Abandons all gathers. Their observers are not notified.</summary>
    public void EndInterval() => _gathers.Clear();

    public void OnTick()
    {
        List<ShardGather> gathers = [.. _gathers.Values.Distinct()];
        foreach (ShardGather gather in gathers)
        {
            if (!gather.IsDone)
            {
                gather.OnTick();
            }
        }
    }

    /// <summary>Handles a reply from another shard or from the local one. Late replies are ignored.</summary>
    public void OnReply(ShardReadReply reply)
    {
        if (_gathers.TryGetValue(reply.Sequence, out ShardGather? gather))
        {
            gather.OnReply(reply);
        }
    }

    /// <summary>
    /// Starts a <see cref="GatherOp"/>. The caller must keep the object from being written until the observer has been
    /// notified.
    /// </summary>
    public void Gather(GatherRequest request, IGatherObserver observer)
    {
        Invariant.Require(pg.IsPrimary, $"only the primary of pg {pg.Id} may gather the shards of {request.State}");

        GatherOp op = new(backend, pg, request, observer);
        op.Start();
    }

    /// <summary>Starts one attempt of a <see cref="GatherOp"/>.</summary>
    public void Start(ShardGather gather)
    {
        // The attempt must get ticks even if it has too few copies to send a read, because it then fails on a tick.
        _gathers.Add(NextSequence(), gather);
        gather.Start();
    }

    /// <summary>Stops passing replies and ticks to an attempt that has ended.</summary>
    public void Remove(ShardGather gather)
    {
        List<ulong> sequences = [.. _gathers.Where(g => g.Value == gather).Select(static g => g.Key)];
        foreach (ulong sequence in sequences)
        {
            _gathers.Remove(sequence);
        }
    }

    public ulong NextSequence() => ++_sequence;

    public void SendRead(PeerId copy, ShardRead request, ShardGather gather)
    {
        _gathers[request.Sequence] = gather;
        if (copy == pg.Whoami)
        {
            server.Serve(request, requester: pg.Whoami);
        }
        else
        {
            pg.Send(copy, request);
        }
    }
}
