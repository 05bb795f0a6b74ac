using System.Net;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects.Operations;
using Cairn.Osd.Shards;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.InProcess;

/// <summary>Accepts real clients with the product's listener, and passes their requests to a simulated OSD.</summary>
internal sealed class OsdListener : IFrameHandler, IAsyncDisposable
{
    private readonly OsdId _osd;
    private readonly SimulatorThread _simulator;
    private readonly DataListener _listener;
    private readonly ClientCapsCache _clients = new();

    public OsdListener(OsdId osd, IPAddress host, DataPlaneOptions options, SimulatorThread simulator)
    {
        _osd = osd;
        _simulator = simulator;
        _listener = new DataListener(
            options,
            new IPEndPoint(host, 0),
            _ => this,
            static _ => null,
            NullLogger.Instance
        );
    }

    public string Address => _listener.Address.ToString();

    public void CloseUnauthorizedConnections() => _listener.CloseUnauthorizedConnections();

    public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        using PooledBuffer received = payload;
        if (frame is not OsdOpFrame request)
        {
            connection.Close(new NotSupportedException($"a simulated OSD does not accept a {frame.GetType().Name}"));
            return;
        }

        OsdOp op = WireCopy.Create(request);
        ClientLink client = new(connection, _clients.Get(connection.Credential));
        _simulator.Post(cluster => cluster.Osds[_osd.Value].Process!.OnClientOp(op, client));
    }

    public void OnClosed(DataConnection connection, Exception? reason)
    {
        // Requests from a disconnected client are still executed, but their replies are dropped.
    }

    public ValueTask DisposeAsync() => _listener.DisposeAsync();

    private sealed class ClientLink(DataConnection connection, ClientPermissions rights) : IClientLink
    {
        public ClientPermissions Rights => rights;

        // The frame's data is borrowed only for this call, but the connection may send it later.
        public void Reply(Frame frame) => connection.Send(WireCopy.Clone(frame));
    }
}
