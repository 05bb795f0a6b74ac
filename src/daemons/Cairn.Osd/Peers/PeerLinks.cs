using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Peers;

/// <summary>The links to all other OSDs, at the addresses that the newest map has.</summary>
internal sealed class PeerLinks(OsdId whoami, DataConnector connector, ILogger logger, PeerRoutes routes = default)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<OsdId, (PeerLink Link, Epoch UpFrom)> _links = [];
    private OsdMap? _map;
    private Epoch _upFrom;

    /// <summary>
    /// Closes the links of incarnations that are gone, together with what they still had to send. That includes all links when this OSD
    /// itself was marked down: the network may have been broken then. TCP retries old connections more and more rarely, and the first
    /// messages after the return would have to wait for that.
    /// </summary>
    public void SetMap(OsdMap map)
    {
        var gone = new List<PeerLink>();
        lock (_lock)
        {
            _map = map;
            Epoch own = map.Osd(whoami) is { Up: true } self ? self.UpFrom : Epoch.None;
            bool isAnother = own != _upFrom;
            _upFrom = own;
            foreach ((OsdId osd, (PeerLink link, Epoch upFrom)) in _links.ToList())
            {
                if (isAnother || map.Osd(osd) is not { Up: true } state || state.UpFrom != upFrom)
                {
                    gone.Add(link);
                    _links.Remove(osd);
                }
            }
        }

        gone.ForEach(static link => link.Close());
    }

    /// <summary>Sends a message without a guarantee, but in order. It is dropped if the map has no address for the OSD.</summary>
    public void Send(OsdId to, Frame frame, IDisposable? release)
    {
        PeerLink? link = Find(to);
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

    private PeerLink? Find(OsdId to)
    {
        lock (_lock)
        {
            if (_links.TryGetValue(to, out (PeerLink Link, Epoch UpFrom) known))
            {
                return known.Link;
            }

            if (_map?.Osd(to) is not { Up: true } state || !HostPort.TryParse(routes.ForMessages(state), out HostPort address))
            {
                return null;
            }

            var link = new PeerLink(to, address, connector, logger);
            _links.Add(to, (link, state.UpFrom));
            return link;
        }
    }
}
