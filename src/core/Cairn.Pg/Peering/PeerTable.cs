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

    public Peer this[PeerId osd] =>
        TryGet(osd, out Peer? peer) ? peer : throw new InvariantException($"{osd} has not sent its PG info");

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

    /// <summary>Records the info that a peer sent.</summary>
    public void SetInfo(PeerId osd, PgInfo info, Epoch epoch) =>
        _peers = [.. _peers.Where(p => p.Id != osd).Append(new Peer(osd, info, epoch)).OrderBy(static p => p.Id)];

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
    public void RemoveStale(OsdMap map) =>
        _peers = [.. _peers.Where(p => map.GetOsd(p.Id.Osd) is { Up: true } state && state.UpFrom <= p.InfoEpoch)];

    public void Clear() => _peers = [];
}
