using Cairn.Maps;

namespace Cairn.Buckets.Losses;

/// <summary>The accepted losses of a cluster, according to the latest map of a client.</summary>
internal readonly struct KnownLosses(CairnClient client)
{
    /// <summary>
    /// The epoch of the last loss in any pool, or zero if there has been none. Even for a blob, the data pool is not all
    /// that matters: a rollback of the index can bring back a part whose pieces have been collected.
    /// </summary>
    public uint Last => client.Map.Losses.LastEpoch.Value;

    /// <summary>Whether there may be a later loss, because an OSD has a newer map than the client.</summary>
    public bool MayBeOutdated => client.IsMapBehindReplies;

    /// <summary>Whether a loss after an epoch can have rolled back an object in a pool's default namespace.</summary>
    public bool MayHaveRolledBack(long pool, string name, uint after) =>
        client.Map.Losses.MayHaveRolledBack(pool, nspace: "", name, new Epoch(after));

    public Task RefreshAsync(CancellationToken token) => client.RefreshAsync(token);
}
