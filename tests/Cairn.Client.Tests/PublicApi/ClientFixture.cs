using System.Net;
using System.Net.Sockets;
using Cairn.Client.Tests.Fakes;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.Tests.ControlPlane;
using Cairn.Security;

namespace Cairn.Client.Tests.PublicApi;

/// <summary>A fake monitor and fake OSDs: a cluster as an application sees it.</summary>
internal sealed class ClientFixture : IAsyncDisposable
{
    private readonly EntityIdentity _identity;

    // Bound but not listening: the monitor can share the port, and the kernel gives it to no other socket while the
    // monitor is stopped.
    private readonly Socket _portReservation = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);

    public ClientFixture()
    {
        using (ClusterCa ca = ClusterCa.Open(Cluster.TlsDirectory))
        {
            ca.Issue(Cluster.TlsDirectory, EntityName.Monitor("a"), TimeProvider.System);
        }

        _identity = EntityIdentity.Load(Cluster.TlsDirectory, EntityName.Monitor("a"));
        _portReservation.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        Monitor = new FakeMonitor(_identity, ((IPEndPoint)_portReservation.LocalEndPoint!).Port) { Map = Cluster.Map };
    }

    public FakeCluster Cluster { get; } = new();

    public FakeMonitor Monitor { get; private set; }

    /// <summary>Options that need no files other than the certificates.</summary>
    public CairnClientOptions Options =>
        new()
        {
            Entity = "client.admin",
            Monitors = [Monitor.Address.ToString()],
            Fsid = Cluster.Map.Fsid,
            TlsDirectory = Cluster.TlsDirectory,
            Settings = FakeCluster.Timeouts,
        };

    /// <summary>Stops the monitor. It restarts at the same address.</summary>
    public Task StopMonitorAsync() => Monitor.DisposeAsync().AsTask();

    public void StartMonitor() => Monitor = new FakeMonitor(_identity, Monitor.Address.Port) { Map = Cluster.Map };

    public async ValueTask DisposeAsync()
    {
        await Monitor.DisposeAsync();
        _portReservation.Dispose();
        _identity.Dispose();
        await Cluster.DisposeAsync();
    }
}
