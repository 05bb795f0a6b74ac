using System.Net;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Osd.Heartbeats;
using Cairn.Osd.Maps;
using Cairn.Osd.Peers;
using Cairn.Osd.Shards;
using Cairn.Pg.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>
/// The OSD's data-plane connections: its listeners on the public and cluster networks, its links to other OSDs for PG
/// messages, and its heartbeats.
/// </summary>
internal sealed class OsdNetwork : IAsyncDisposable
{
    private readonly DataListener _listener;
    private readonly DataListener? _clusterListener;
    private readonly ILogger _logger;

    /// <summary>Creates the components, and starts listening.</summary>
    /// <param name="requestMap">Requests a map from the monitors, because a peer or client has a newer one.</param>
    public OsdNetwork(
        OsdOptions options,
        DataPlaneOptions dataPlane,
        MonitorSession monitors,
        ShardSet shards,
        SharedMapCache maps,
        ClientCapsCache clients,
        OsdClock clock,
        Action<Epoch> requestMap,
        ILogger logger
    )
    {
        _logger = logger;
        RejectionLog = dataPlane.RejectionLog;

        var connector = new DataConnector(dataPlane);
        HostPort? clusterAddress = PeerAddressSelector.SelectClusterAddress(
            options.ClusterNetworks,
            options.DataAddress,
            PeerAddressSelector.ListLocalAddresses()
        );
        var addressSelector = new PeerAddressSelector(HasClusterNetwork: clusterAddress is not null);
        Peers = new PeerLinkManager(options.Id, connector, logger, addressSelector);

        // Heartbeats avoid local sockets, because they have to notice a failed network.
        var networkConnector = new DataConnector(dataPlane with { LocalSockets = false });
        Heartbeats = new HeartbeatService(
            options.Id,
            networkConnector,
            monitors,
            maps,
            clock,
            options.HeartbeatInterval,
            options.HeartbeatGrace,
            addressSelector,
            logger
        );

        Prober = new PeerProber(options.Id, networkConnector, addressSelector);

        // The same endpoint serves the public address and, if there is one, the address in the cluster network.
        var dialBack = new DialBackProber(networkConnector, maps, addressSelector);
        var endpoint = new DataPlaneEndpoint(options.Id, shards, maps, clients, clock, dialBack, requestMap, logger);
        RequestBudget = new ReceiveBudget(options.MaxRequestBytes, options.MaxRequests, clock.Time);
        PeerBudget = new ReceiveBudget(options.MaxRequestBytes, options.MaxRequests, clock.Time)
        {
            ChargesAnnouncedBytes = true,
        };
        _listener = CreateListener(options.DataAddress, dataPlane, endpoint);
        if (clusterAddress is not null)
        {
            _clusterListener = CreateListener(clusterAddress.Value, dataPlane, endpoint);
        }
    }

    public PeerLinkManager Peers { get; }

    public HeartbeatService Heartbeats { get; }

    public PeerProber Prober { get; }

    /// <summary>
    /// Limits the memory held by client requests, whether they arrived on the data plane or over gRPC.
    /// </summary>
    public ReceiveBudget RequestBudget { get; }

    /// <summary>
    /// Limits the memory held by PG messages from other OSDs. A message keeps its reservation only until its shard has
    /// handled it and its data is durable. Neither depends on another message, so OSDs cannot wait for each other.
    /// </summary>
    public ReceiveBudget PeerBudget { get; }

    /// <summary>The log in which the listeners record rejected clients.</summary>
    public RejectionLog RejectionLog { get; }

    /// <summary>The address at which the OSD listens on the public network.</summary>
    public HostPort DataAddress => _listener.Address;

    /// <summary>The address on the cluster network, or null if the OSD has no separate one.</summary>
    public HostPort? ClusterAddress => _clusterListener?.Address;

    /// <summary>Updates the peers, and closes the connections that the new map no longer authorizes.</summary>
    public void OnMap(LocalPgMapping view)
    {
        Peers.SetMap(view.Map);
        Heartbeats.SetPeers(view.Map, view.PgPeers);
        _listener.CloseUnauthorizedConnections();
        _clusterListener?.CloseUnauthorizedConnections();
    }

    /// <summary>Closes the connections to other OSDs, and then stops listening.</summary>
    public async ValueTask DisposeAsync()
    {
        Heartbeats.CloseAll();
        Peers.CloseAll();
        await _listener.DisposeAsync();
        if (_clusterListener is not null)
        {
            await _clusterListener.DisposeAsync();
        }
    }

    private DataListener CreateListener(HostPort address, DataPlaneOptions dataPlane, DataPlaneEndpoint endpoint)
    {
        var localEndPoint = new IPEndPoint(IPAddress.Parse(address.Host), address.Port);
        return new DataListener(
            dataPlane,
            localEndPoint,
            accept: _ => endpoint,
            getBudget: peer => peer.IsOsd ? PeerBudget : RequestBudget,
            _logger
        );
    }
}
