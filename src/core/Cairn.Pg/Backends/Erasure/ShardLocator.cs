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
    private readonly HashSet<(PeerId Copy, ObjectId Object, Eversion Version)> _unusable = [];

    /// <summary>The objects that are missing on a copy that takes part in writes, each listed once.</summary>
    public IEnumerable<MissingItem> Missing =>
        pg
            .Missing.Items.Concat(
                pg.Replicas.SelectMany(copy => pg.Peers.TryGet(copy, out Peer? peer) ? peer.Missing?.Items ?? [] : [])
            )
            .DistinctBy(static item => item.Object);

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

    /// <summary>Lists the copies that have or might have a version, best first.</summary>
    public List<PeerId> FindCopies(ObjectId id, Eversion version)
    {
        List<PeerId> copies = pg.Missing.Contains(id) ? [] : [pg.Whoami];
        copies.AddRange(pg.Replicas.Where(copy => pg.Peers[copy].HasObject(id, version)));
        if (copies.Count < pg.Pool.Size || !pg.BackfillTargets.IsEmpty)
        {
            copies.AddRange(
                pg.Peers.All.Where(p => !copies.Contains(p.Id) && p.HasObject(id, version)).Select(static p => p.Id)
            );
            copies.AddRange(
                pg.Peers.All.Where(p => pg.MissingLocator.MightHaveObject(p, id, version)).Select(static p => p.Id)
            );
        }

        return copies;
    }

    /// <summary>Like <see cref="FindCopies"/>, but empty unless the object can be rebuilt from them.</summary>
    public List<PeerId> FindRecoverySources(ObjectId id, Eversion version)
    {
        List<PeerId> copies = FindCopies(id, version);
        copies.RemoveAll(copy => _unusable.Contains((copy, id, version)));
        return HasEnoughShards(copies) ? copies : [];
    }

    public bool HasEnoughShards(List<PeerId> copies) =>
        copies.DistinctBy(static copy => copy.Shard).Count() >= pg.Backend.DataShards;

    public void RecordUnusable(PeerId copy, ObjectId id, Eversion version) => _unusable.Add((copy, id, version));

    /// <summary>Has a shard rebuilt that turned out to be corrupt or absent.</summary>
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

        pg.IsClean &= !IsMissingAnywhere(id);
        pg.MarkStatsDirty();
        pg.WakeAt(pg.NowMs);
    }
}
