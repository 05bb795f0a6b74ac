using Cairn.Maps;

namespace Cairn.Buckets.Losses;

/// <summary>The accepted losses of a cluster, according to the latest map of a client.</summary>
internal readonly struct KnownLosses(CairnClient client)
{
    /// <summary>A new map normally arrives within this time. While the monitors have no quorum, it does not.</summary>
    private static readonly TimeSpan MaxMapWait = TimeSpan.FromMilliseconds(100);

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

    /// <summary>Whether a pool has ever had a loss that can roll objects back.</summary>
    public bool HasRollbackIn(long pool) =>
        client.Map.Losses.Records.Any(record => record.IsRollback && record.Pg.Pool == pool);

    /// <summary>Whether a loss after an epoch can have made blocks of a piece unreadable, without changing its size.</summary>
    public bool MayHaveLostBlocks(long pool, string piece, uint after) =>
        client.Map.Losses.MayHaveLostBlocks(pool, BucketStore.Name, piece, new Epoch(after));

    /// <summary>Waits briefly for the map that an OSD already has.</summary>
    public Task WaitForMapAsync() => client.WaitForMapOfRepliesAsync(MaxMapWait);

    public Task RefreshAsync(CancellationToken token) => client.RefreshAsync(token);
}
