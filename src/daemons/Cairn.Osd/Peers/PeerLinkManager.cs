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
    private readonly Dictionary<OsdId, (PeerLink Link, Epoch UpFrom)> _links = [];
    private OsdMap? _map;
    private Epoch _upFrom;

    /// <summary>
    /// Closes the links to incarnations that are no longer up, and drops their queued messages. If this OSD itself was
    /// marked down, all links are closed: the network may have failed, and TCP's exponential backoff on the old
    /// connections would delay the first messages after it recovers.
    /// </summary>
    public void SetMap(OsdMap map)
    {
        var stale = new List<PeerLink>();
        lock (_lock)
        {
            _map = map;
            Epoch own = map.GetOsd(whoami) is { Up: true } self ? self.UpFrom : Epoch.None;
            bool isNewIncarnation = own != _upFrom;
            _upFrom = own;
            foreach ((OsdId osd, (PeerLink link, Epoch upFrom)) in _links.ToList())
            {
                if (isNewIncarnation || map.GetOsd(osd) is not { Up: true } state || state.UpFrom != upFrom)
                {
                    stale.Add(link);
                    _links.Remove(osd);
                }
                else
                {
                    link.RetireIfOutdated();
                }
            }
        }

        stale.ForEach(static link => link.Close());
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
            foreach ((PeerLink link, _) in _links.Values)
            {
                link.Close();
            }

            _links.Clear();
            _map = null;
        }
    }

    private PeerLink? GetOrCreateLink(OsdId to)
    {
        lock (_lock)
        {
            if (_links.TryGetValue(to, out (PeerLink Link, Epoch UpFrom) known))
            {
                return known.Link;
            }

            if (
                _map?.GetOsd(to) is not { Up: true } state
                || !HostPort.TryParse(addressSelector.GetReplicationAddress(state), out HostPort address)
            )
            {
                return null;
            }

            var link = new PeerLink(whoami, to, address, connector, logger);
            _links.Add(to, (link, state.UpFrom));
            return link;
        }
    }
}
