using Cairn.Client.Tests.Fakes;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.Tests.ControlPlane;
using Cairn.Security;

namespace Cairn.Client.Tests.Border;

/// <summary>Fake OSDs with a fake monitor before them: what a program sees of a cluster.</summary>
internal sealed class ClientWorld : IAsyncDisposable
{
    private readonly EntityIdentity _identity;

    public ClientWorld()
    {
        using (ClusterCa ca = ClusterCa.Open(Cluster.TlsDirectory))
        {
            ca.Issue(Cluster.TlsDirectory, EntityName.Monitor("a"), TimeProvider.System);
        }

        _identity = EntityIdentity.Load(Cluster.TlsDirectory, EntityName.Monitor("a"));
        Monitor = new FakeMonitor(_identity) { Map = Cluster.Map };
    }

    public FakeCluster Cluster { get; } = new();

    public FakeMonitor Monitor { get; private set; }

    /// <summary>Without any file but the certificates.</summary>
    public CairnClientOptions Options => new()
    {
        Entity = "client.admin",
        Monitors = [Monitor.Address.ToString()],
        Fsid = Cluster.Map.Fsid,
        TlsDirectory = Cluster.TlsDirectory,
        Settings = FakeCluster.Timeouts,
    };

    /// <summary>The monitor is not there, and will be at the same address.</summary>
    public Task StopMonitorAsync() => Monitor.DisposeAsync().AsTask();

    public void StartMonitor() => Monitor = new FakeMonitor(_identity, Monitor.Address.Port) { Map = Cluster.Map };

    public async ValueTask DisposeAsync()
    {
        await Monitor.DisposeAsync();
        _identity.Dispose();
        await Cluster.DisposeAsync();
    }
}
