using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Peers;

/// <summary>Manages the links to all other OSDs, using the addresses in the newest map.</summary>
internal sealed class PeerLinkManager(
    OsdId whoami,
    DataConnector connector,
    ILogger logger,
    PeerAddressSelector addressSelector = default
)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<OsdId, LinkEntry> _links = [];
    private OsdMap? _map;

    /// <summary>The epoch at which this OSD was marked up, or <see cref="Epoch.None"/> while it is down.</summary>
    private Epoch _upFrom;

    /// <summary>
    /// Closes the links to peers that are down or have restarted, and drops their queued messages. If this OSD itself
    /// was marked down or up, all links are closed: the network may have failed, and TCP's exponential backoff would
    /// delay the old connections.
    /// </summary>
    public void SetMap(OsdMap map)
    {
        List<PeerLink> stale;
        lock (_lock)
        {
            _map = map;
            stale = RemoveStaleLinks(map);
        }

        foreach (PeerLink link in stale)
        {
            link.Close();
        }
    }

    /// <summary>
    /// Removes and returns the links for which either end has gone down or restarted, which changes its up_from epoch.
    /// The caller holds the lock.
    /// </summary>
    private List<PeerLink> RemoveStaleLinks(OsdMap map)
    {
        bool hasOwnUpFromChanged = UpdateOwnUpFrom(map);
        List<PeerLink> stale = [];
        foreach ((OsdId peer, LinkEntry entry) in _links.ToList())
        {
            bool isPeerDownOrRestarted = GetUpFrom(map, peer) != entry.UpFrom;
            if (hasOwnUpFromChanged || isPeerDownOrRestarted)
            {
                stale.Add(entry.Link);
                _links.Remove(peer);
            }
            else
            {
                entry.Link.RetireIfOutdated();
            }
        }

        return stale;
    }

    /// <summary>Records the epoch at which this OSD was marked up. The caller holds the lock.</summary>
    /// <returns>Whether this OSD has been marked down or up since the previous map.</returns>
    private bool UpdateOwnUpFrom(OsdMap map)
    {
        Epoch ownUpFrom = GetUpFrom(map, whoami) ?? Epoch.None;
        bool hasChanged = ownUpFrom != _upFrom;
        _upFrom = ownUpFrom;
        return hasChanged;
    }

    /// <summary>
    /// Sends a message in order but without a delivery guarantee. It is dropped if the map has no address for the OSD.
    /// </summary>
    public void Send(OsdId to, Frame frame, IDisposable? release)
    {
        PeerLink? link = GetOrCreateLink(to);
        if (link is null)
        {
            release?.Dispose();
        }
        else
        {
            link.Send(frame, release);
        }
    }

    public void CloseAll()
    {
        lock (_lock)
        {
            foreach (LinkEntry entry in _links.Values)
            {
                entry.Link.Close();
            }

            _links.Clear();
            _map = null;
        }
    }

    /// <summary>Returns the epoch that identifies an OSD's current incarnation, or null if the OSD is not up.</summary>
    private static Epoch? GetUpFrom(OsdMap map, OsdId osd)
    {
        OsdState? state = map.GetOsd(osd);
        if (state is null || !state.Up)
        {
            return null;
        }

        return state.UpFrom;
    }

    /// <summary>Returns the link to an OSD, or null if the OSD is not up or has no valid address.</summary>
    private PeerLink? GetOrCreateLink(OsdId to)
    {
        lock (_lock)
        {
            if (_links.TryGetValue(to, out LinkEntry known))
            {
                return known.Link;
            }

            OsdState? state = _map?.GetOsd(to);
            if (state is null || !state.Up)
            {
                return null;
            }

            if (!HostPort.TryParse(addressSelector.GetReplicationAddress(state), out HostPort address))
            {
                return null;
            }

            var link = new PeerLink(whoami, to, address, connector, logger);
            _links.Add(to, new LinkEntry(link, state.UpFrom));
            return link;
        }
    }

    /// <summary>A link to the incarnation of a peer that was marked up at <paramref name="UpFrom"/>.</summary>
    private readonly record struct LinkEntry(PeerLink Link, Epoch UpFrom);
}
