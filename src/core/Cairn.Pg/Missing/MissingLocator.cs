using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Missing;

/// <summary>
/// Tracks which peers have the objects that are missing on the primary. An object whose newest version no known peer
/// has is unfound, and stays so until a peer that has it appears or an administrator marks it lost.
/// </summary>
/// <remarks>Source: Ceph, <c>MissingLoc</c>.</remarks>
internal sealed class MissingLocator(PgContext pg, ObjectLockTable locks)
{
    /// <summary>The missing objects whose newest version no known peer has.</summary>
    public IEnumerable<MissingItem> Unfound => pg.Backend.Unfound;

    /// <summary>Whether a peer outside the acting set has yet to report which objects it is missing.</summary>
    public bool IsWaitingForPeers => pg.Peers.All.Any(NeedsMissingQuery);

    public IEnumerable<PeerId> UnqueriedPeers => pg.Peers.All.Where(NeedsMissingQuery).Select(static peer => peer.Id);

    /// <summary>
    /// Finds a peer that has or might have the object, preferring the acting set. Returns null if there is none.
    /// </summary>
    public PeerId? FindSource(ObjectId id, Eversion need) => pg.Backend.FindSource(id, need, mayGuess: true);

    /// <summary>Queries the peers outside the acting set for their missing sets, if any objects are unfound.</summary>
    public void DiscoverUnfound()
    {
        if (!Unfound.Any())
        {
            return;
        }

        foreach (Peer peer in pg.Peers.All.Where(NeedsMissingQuery))
        {
            pg.QueryMissing(peer);
        }
    }

    /// <summary>Computes a peer's missing set from its reply, so that the peer can be a source for recovery.</summary>
    /// <returns>Whether the reply provided the peer's missing set.</returns>
    public bool TryAddSource(PeerId from, PgLogReply message)
    {
        if (!pg.Peers.TryGet(from, out Peer? peer) || !NeedsMissingQuery(peer))
        {
            return false;
        }

        // A reply to a query from before our log was shortened may begin after its head.
        if (!message.Info.IsContiguousWith(pg.Log.Tail) || message.Log.Tail > pg.Log.Head)
        {
            return false;
        }

        pg.ComputePeerMissing(peer, message);
        return true;
    }

    /// <summary>Records that a peer does not have an object that it was believed to have.</summary>
    public void RecordMissingOnPeer(PeerId osd, ObjectId id, Eversion version)
    {
        if (!pg.Peers.TryGet(osd, out Peer? peer))
        {
            return;
        }

        if (peer.Missing is null || !peer.Info.LastBackfill.Covers(id))
        {
            peer.RecordAbsent(id, version);
            return;
        }

        peer.Missing.Set(new MissingItem(id, version, Eversion.Zero));

        // The missing set of a stray is computed from its log again whenever it repeats its info.
        if (!pg.Interval.IsMember(osd))
        {
            peer.RecordAbsent(id, version);
        }
    }

    /// <summary>
    /// Whether another OSD may have the object. That includes peers outside the acting set that have not been queried
    /// yet.
    /// </summary>
    public bool MightExistOnPeer(ObjectId id, Eversion version) =>
        pg.Backend.FindSource(id, version, mayGuess: false) is not null || IsWaitingForPeers;

    /// <summary>Marks the local copy as missing, regardless of what the store contains.</summary>
    public void MarkMissing(ObjectId id, Eversion need)
    {
        pg.Missing.Set(new MissingItem(id, need, Eversion.Zero));

        var transaction = new StoreTransaction();
        PgStorage.AddMissingUpdate(transaction, pg.Missing, id);
        pg.Save(transaction);

        locks.OnLocalCopyFailed(id);
    }

    /// <summary>
    /// Whether a peer might have the object although its log does not show it. A peer that is too far behind for our
    /// log, or is about to be backfilled again, still has its old objects, possibly the only copy of a version written
    /// by a primary that then failed. Versions are unique, so a copy with the right version is the right one.
    /// </summary>
    public bool MightHaveObject(Peer peer, ObjectId id, Eversion need)
    {
        if (peer.IsKnownAbsent(id, need))
        {
            return false;
        }

        if (peer.Missing is null)
        {
            return !peer.Info.IsEmpty && !pg.CanRecoverFromLog(peer);
        }

        return !peer.Info.LastBackfill.Covers(id);
    }

    private bool NeedsMissingQuery(Peer peer) => peer.Missing is null && pg.CanRecoverFromLog(peer);
}
