using Cairn.Objects;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Knows which copies have which shards of an object. An object is readable if k different shards have the same
/// version.
/// </summary>
internal sealed class ShardLocator(PgCore pg)
{
    /// <summary>
    /// The shards that failed a read for which too few others were found. They are not declared missing, because they
    /// cannot be rebuilt.
    /// </summary>
    private readonly HashSet<ObjectShard> _unusable = [];

    /// <summary>The objects that are missing on a copy that takes part in writes, each listed once.</summary>
    public IEnumerable<MissingItem> Missing =>
        pg.Missing.Items.Concat(pg.Replicas.SelectMany(ListMissingOnPeer)).DistinctBy(static item => item.Object);

    public void EndInterval() => _unusable.Clear();

    public bool IsMissingAnywhere(ObjectId id)
    {
        bool isMissing = pg.Missing.Contains(id);
        foreach (PeerId copy in pg.Replicas)
        {
            isMissing |= pg.Peers[copy].Missing!.Contains(id);
        }

        return isMissing;
    }

    /// <summary>
    /// Lists the copies (OSDs that hold a shard) that have or might have a version of an object, best first.
    /// </summary>
    public List<PeerId> FindCopies(ObjectId id, Eversion version)
    {
        // The best copies are those that take part in writes: this one and the replicas.
        List<PeerId> copies = pg.Missing.Contains(id) ? [] : [pg.Whoami];
        copies.AddRange(pg.Replicas.Where(copy => pg.Peers[copy].HasObject(id, version)));

        // A backfill target, which is being filled from scratch, can duplicate a shard, so the count then proves
        // nothing.
        bool hasEveryShard = copies.Count >= pg.Pool.Size && pg.BackfillTargets.IsEmpty;
        if (hasEveryShard)
        {
            return copies;
        }

        // Next come the strays that are known to have the version.
        foreach (Peer peer in pg.Peers.All)
        {
            if (!copies.Contains(peer.Id) && peer.HasObject(id, version))
            {
                copies.Add(peer.Id);
            }
        }

        // Last come the peers whose log does not show whether they have it.
        foreach (Peer peer in pg.Peers.All)
        {
            if (pg.MissingLocator.MightHaveObject(peer, id, version))
            {
                copies.Add(peer.Id);
            }
        }

        return copies;
    }

    /// <summary>Like <see cref="FindCopies"/>, but empty unless the object can be rebuilt from them.</summary>
    public List<PeerId> FindRecoverySources(ObjectId id, Eversion version)
    {
        List<PeerId> copies = FindCopies(id, version);
        copies.RemoveAll(copy => _unusable.Contains(new ObjectShard(copy, id, version)));
        return HasEnoughShards(copies) ? copies : [];
    }

    /// <summary>Whether the copies hold at least k different shards.</summary>
    public bool HasEnoughShards(List<PeerId> copies) =>
        copies.DistinctBy(static copy => copy.Shard).Count() >= pg.Backend.DataShards;

    public void RecordUnusable(PeerId copy, ObjectId id, Eversion version) =>
        _unusable.Add(new ObjectShard(copy, id, version));

    /// <summary>
    /// Marks a shard that turned out to be corrupt or absent as missing, so that recovery rebuilds it.
    /// </summary>
    public void Repair(PeerId copy, ObjectId id, Eversion version)
    {
        if (copy == pg.Whoami)
        {
            pg.MissingLocator.MarkMissing(id, version);
        }
        else
        {
            pg.MissingLocator.RecordMissingOnPeer(copy, id, version);
        }

        if (IsMissingAnywhere(id))
        {
            pg.IsClean = false;
        }

        pg.MarkStatsDirty();
        pg.WakeAt(pg.NowMs);
    }

    private IEnumerable<MissingItem> ListMissingOnPeer(PeerId copy)
    {
        if (!pg.Peers.TryGet(copy, out Peer? peer) || peer.Missing is null)
        {
            return [];
        }

        return peer.Missing.Items;
    }
}
