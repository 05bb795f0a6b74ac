using System.Runtime.InteropServices;
using Cairn.Maps;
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
    private readonly Dictionary<PgId, Queue<(ShardWorkItem Work, Task? Loading)>> _byPg = [];

    public IEnumerable<ClientRequest> Waiting =>
        _byPg
            .Values.SelectMany(static q => q)
            .Select(static w => w.Work)
            .OfType<ClientRequestWorkItem>()
            .Select(static w => w.Request);

    /// <returns>False if the item can be handled now.</returns>
    public bool TryHold(PgId pg, ShardWorkItem work)
    {
        Task? loading = !store.NeedsPrefetching
            ? null
            : work switch
            {
                ClientRequestWorkItem { Request.Op: { Object: { } id } op } => store.Prefetch(pg, id, op.Steps),
                PeerMessageWorkItem { Message: RepOp write } => store.Prefetch(pg, write.Transaction),
                _ => null,
            };
        if (loading is null && (_byPg.Count == 0 || !_byPg.ContainsKey(pg)))
        {
            return false;
        }

        (CollectionsMarshal.GetValueRefOrAddDefault(_byPg, pg, out _) ??= []).Enqueue((work, loading));
        if (loading is not null)
        {
            PostWhenLoaded(pg, loading);
        }

        return true;
    }

    /// <summary>Returns the PG's next item that no longer has to wait, or null.</summary>
    public ShardWorkItem? Release(PgId pg)
    {
        if (!_byPg.TryGetValue(pg, out var queue) || queue.Peek().Loading is { IsCompleted: false })
        {
            return null;
        }

        _ = queue.Count == 1 && _byPg.Remove(pg);
        return queue.Dequeue().Work;
    }

    private void PostWhenLoaded(PgId pg, Task loading) =>
        loading
            .ConfigureAwait(false)
            .GetAwaiter()
            .UnsafeOnCompleted(() => shard.Post(new PrefetchCompletedWorkItem(pg)));
}
