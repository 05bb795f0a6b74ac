using System.Runtime.InteropServices;
using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;
using Cairn.Store;

namespace Cairn.Osd.Shards;

/// <summary>
/// Holds back client requests and replicated writes while the store reads their metadata, so that many such reads are
/// in flight and the shard waits for none. Whatever arrives later for the same PG waits behind them, which to the PG
/// looks like a slower network.
/// </summary>
internal sealed class PrefetchQueue(IObjectStore store, Shard shard)
{
    /// <summary>The held items of each PG, in the order of arrival. A queue is removed when it becomes empty.</summary>
    private readonly Dictionary<PgId, Queue<HeldItem>> _byPg = [];

    /// <summary>The queues that have been removed. They are reused, because most hold only one item for one read.</summary>
    private readonly Stack<Queue<HeldItem>> _spareQueues = [];

    /// <summary>The client requests that are held back.</summary>
    public IEnumerable<ClientRequest> Waiting
    {
        get
        {
            foreach (HeldItem item in _byPg.Values.SelectMany(static queue => queue))
            {
                if (item.Work is ClientRequestWorkItem client)
                {
                    yield return client.Request;
                }
            }
        }
    }

    /// <summary>Holds back an item if its metadata must be read first, or if its PG already has held items.</summary>
    /// <returns>False if the item can be handled now.</returns>
    public bool TryHold(PgId pg, ShardWorkItem work)
    {
        Task? loading = StartPrefetch(pg, work);
        if (loading is null && !HasHeldItems(pg))
        {
            return false;
        }

        ref Queue<HeldItem>? queue = ref CollectionsMarshal.GetValueRefOrAddDefault(_byPg, pg, out _);
        queue ??= TakeEmptyQueue();
        queue.Enqueue(new HeldItem(work, loading));

        if (loading is not null)
        {
            PostWhenLoaded(pg, loading);
        }

        return true;
    }

    /// <summary>
    /// Removes and returns the PG's first held item. Returns null if there is none, or if its metadata is still being
    /// read.
    /// </summary>
    public ShardWorkItem? Release(PgId pg)
    {
        if (!_byPg.TryGetValue(pg, out Queue<HeldItem>? queue))
        {
            return null;
        }

        Task? loading = queue.Peek().Loading;
        if (loading is not null && !loading.IsCompleted)
        {
            return null;
        }

        HeldItem released = queue.Dequeue();
        if (queue.Count == 0)
        {
            _byPg.Remove(pg);
            _spareQueues.Push(queue);
        }

        return released.Work;
    }

    private Queue<HeldItem> TakeEmptyQueue() => _spareQueues.TryPop(out Queue<HeldItem>? spare) ? spare : [];

    // The count is checked first so that the usual case, in which nothing is held, needs no lookup.
    private bool HasHeldItems(PgId pg) => _byPg.Count > 0 && _byPg.ContainsKey(pg);

    /// <summary>Starts to read the metadata that an item needs.</summary>
    /// <returns>The read in progress, or null if there is nothing to wait for.</returns>
    private Task? StartPrefetch(PgId pg, ShardWorkItem work)
    {
        if (!store.NeedsPrefetching)
        {
            return null;
        }

        if (work is ClientRequestWorkItem client)
        {
            OsdOp op = client.Request.Op;
            return op.Object is null ? null : store.Prefetch(pg, op.Object, op.Steps);
        }

        if (work is PeerMessageWorkItem { Message: RepOp write })
        {
            return store.Prefetch(pg, write.Transaction);
        }

        return null;
    }

    // This is a separate method so that its closure is allocated only for items that have to wait.
    private void PostWhenLoaded(PgId pg, Task loading)
    {
        void PostCompletion() => shard.Post(new PrefetchCompletedWorkItem(pg));

        loading.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(PostCompletion);
    }

    /// <param name="Work">A client request or a message from another OSD.</param>
    /// <param name="Loading">The read of its metadata, or null if it only waits for the items before it.</param>
    private readonly record struct HeldItem(ShardWorkItem Work, Task? Loading);
}
