using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Messaging.Tests;

/// <summary>A cluster CA in a temporary directory, which issues identities for tests.</summary>
internal sealed class TestCluster : IDisposable
{
    private readonly bool _localSockets;

    /// <param name="localSockets">
    /// Whether its processes, which are all on this host, may use Unix sockets instead of TCP.
    /// </param>
    public TestCluster(bool localSockets = false)
    {
        _localSockets = localSockets;
        Directory = System.IO.Directory.CreateTempSubdirectory("cairn-messaging-").FullName;
        using ClusterCa ca = ClusterCa.Create(Directory, Fsid, TimeProvider.System);
    }

    public string Directory { get; }

    public Guid Fsid { get; } = Guid.NewGuid();

    public EntityIdentity IssueIdentity(EntityName name)
    {
        using ClusterCa ca = ClusterCa.Open(Directory);
        ca.Issue(Directory, name, TimeProvider.System);
        return EntityIdentity.Load(Directory, name);
    }

    public DataPlaneOptions CreateOptions(EntityName name, DataPlaneMode mode = DataPlaneMode.Crc) =>
        new()
        {
            Fsid = Fsid,
            Identity = IssueIdentity(name),
            Mode = mode,
            LocalSockets = _localSockets,
            ConnectTimeout = Hang.Limit,
            UserTimeout = Hang.Limit,
        };

    public void Dispose() => System.IO.Directory.Delete(Directory, recursive: true);
}
