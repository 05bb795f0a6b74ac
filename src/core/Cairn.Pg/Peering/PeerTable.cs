using System.Diagnostics.CodeAnalysis;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Info;

namespace Cairn.Pg.Peering;

/// <summary>The peers that have reported to the primary in this interval, ordered by OSD id.</summary>
internal sealed class PeerTable
{
    /// <summary>This is an array, because there are few peers and each write looks them up a dozen times.</summary>
    private Peer[] _peers = [];

    public IEnumerable<Peer> All => _peers;

    public Peer this[PeerId osd]
    {
        get
        {
            if (!TryGet(osd, out Peer? peer))
            {
                throw new InvariantException($"{osd} has not sent its PG info");
            }

            return peer;
        }
    }

    public bool TryGet(PeerId osd, [NotNullWhen(true)] out Peer? found)
    {
        foreach (Peer peer in _peers)
        {
            if (peer.Id == osd)
            {
                found = peer;
                return true;
            }
        }

        found = null;
        return false;
    }

    public bool Contains(PeerId osd) => TryGet(osd, out _);

    /// <summary>
    /// Records the info that a peer sent, and discards anything else that was known about that peer, except for the
    /// objects that an unchanged copy has turned out not to have.
    /// </summary>
    public void SetInfo(PeerId osd, PgInfo info, Epoch epoch)
    {
        IEnumerable<Peer> others = _peers.Where(p => p.Id != osd);
        var peer = new Peer(osd, info, epoch);

        // A stray repeats its info in every epoch. Unfound objects would otherwise seem to be found again each time.
        if (TryGet(osd, out Peer? known) && known.Info.LastUpdate == info.LastUpdate)
        {
            peer.CopyAbsentFrom(known);
        }

        _peers = [.. others.Append(peer).OrderBy(static p => p.Id)];
    }

    public void Remove(PeerId osd) => _peers = [.. _peers.Where(p => p.Id != osd)];

    public void ResetMissingSets()
    {
        foreach (Peer peer in _peers)
        {
            peer.ResetMissing();
        }
    }

    /// <summary>
    /// Removes the peers that went down or restarted since they reported, because they may have lost what they
    /// reported.
    /// </summary>
    public void RemoveStale(OsdMap map) => _peers = [.. _peers.Where(p => HasStayedUp(p, map))];

    public void Clear() => _peers = [];

    private static bool HasStayedUp(Peer peer, OsdMap map)
    {
        OsdState? state = map.GetOsd(peer.Id.Osd);
        return state is not null && state.Up && state.UpFrom <= peer.InfoEpoch;
    }
}
