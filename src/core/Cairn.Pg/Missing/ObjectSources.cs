using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Copies;
using Cairn.Pg.Gates;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Missing;

/// <summary>
/// Who has what is missing here. An object nobody heard of has in its newest version is unfound: it waits for a copy to turn up, or for an
/// admin.
/// </summary>
/// <remarks>Source: Ceph, <c>MissingLoc</c>.</remarks>
internal sealed class ObjectSources(PgContext pg, ObjectGates gates)
{
    /// <summary>The missing objects whose newest version no known copy has.</summary>
    public IEnumerable<MissingItem> Unfound => pg.Missing.Items.Where(m => Find(m.Object, m.Need) is null);

    /// <summary>
    /// A copy to recover the object from, or at least to ask for it: one of the acting set if possible. Null: there is none.
    /// </summary>
    public OsdId? Find(ObjectId id, Eversion need) =>
        ReplicatedCopies.FindSource(pg, id, need) ?? pg.Peers.All.FirstOrDefault(p => MayHave(p, id, need))?.Osd;

    /// <summary>Asks the copies outside the acting set what they have, if some objects are unfound.</summary>
    public void Discover()
    {
        if (pg.Missing.IsEmpty || !Unfound.Any())
        {
            return;
        }

        foreach (Peer peer in pg.Peers.All.Where(IsUnasked))
        {
            pg.QueryMissing(peer);
        }
    }

    /// <returns>Whether the reply gave us the copy's missing set.</returns>
    public bool TryLearn(OsdId from, PgLogReply message)
    {
        if (!pg.Peers.TryGet(from, out Peer? peer) || peer.Missing is not null || !pg.CanContinueByLog(peer)
            || message.Info.LastUpdate < pg.Log.Tail)
        {
            return false;
        }

        pg.LearnMissing(peer, message);
        return true;
    }

    /// <summary>Records that a copy does not have an object that we thought it had.</summary>
    public void NoteLacks(OsdId osd, ObjectId id, Eversion version)
    {
        if (!pg.Peers.TryGet(osd, out Peer? peer))
        {
            return;
        }

        if (peer.Missing is { } missing && peer.Info.LastBackfill.Covers(id))
        {
            missing.Set(new MissingItem(id, version, Eversion.Zero));
        }
        else
        {
            peer.Deny(id, version);
        }
    }

    /// <summary>
    /// Whether another copy may have the object. That includes copies outside the acting set that have not been asked yet.
    /// </summary>
    public bool MayBeElsewhere(ObjectId id, Eversion version) =>
        ReplicatedCopies.FindSource(pg, id, version) is not null || pg.Peers.All.Any(IsUnasked);

    /// <summary>Marks the local copy as missing, whatever the store holds.</summary>
    public void Miss(ObjectId id, Eversion need)
    {
        pg.Missing.Set(new MissingItem(id, need, Eversion.Zero));
        var transaction = new StoreTransaction();
        PgStorage.AddMissing(transaction, pg.Missing, id);
        pg.Save(transaction);
        gates.OnCopyLost(id);
    }

    /// <summary>
    /// A copy that is too far behind for our log, or is to be filled anew, has on its disk what it had before: maybe the only one that a
    /// primary made which then died. A version is made once, so that it is the right one if it is there.
    /// </summary>
    private bool MayHave(Peer peer, ObjectId id, Eversion need) =>
        !peer.HasDenied(id, need)
        && (peer.Missing is null ? !peer.Info.IsEmpty && !pg.CanContinueByLog(peer) : !peer.Info.LastBackfill.Covers(id));

    private bool IsUnasked(Peer peer) => peer.Missing is null && pg.CanContinueByLog(peer);
}
