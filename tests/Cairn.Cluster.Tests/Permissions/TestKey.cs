using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests.Permissions;

/// <summary>One kind of key, and its connections to the cluster's only monitor and OSD.</summary>
internal sealed class TestKey : IDisposable
{
    private readonly EntityIdentity _identity;
    private readonly GrpcChannel _monitor;
    private readonly GrpcChannel _osd;

    /// <param name="kind">What the page calls this key.</param>
    /// <param name="user">The client that the key's holder acts for, or null.</param>
    public TestKey(string kind, string entity, string? user, CairnConfig config, OsdMap map)
    {
        Kind = kind;
        Entity = EntityName.Parse(entity);
        User = user;
        OsdState osd = map.GetOsd(new OsdId(0))!;
        _identity = EntityIdentity.Load(config.TlsDirectory, Entity);
        _monitor = GrpcChannelFactory.Create(
            HostPort.Parse(map.Monitors.Members[0].Address),
            _identity,
            EntityType.Monitor
        );
        _osd = GrpcChannelFactory.Create(HostPort.Parse(osd.AdminAddress), _identity, EntityType.Osd);
        DataAddress = HostPort.Parse(osd.DataAddress);
        DataOptions = DataPlaneOptions.From(config, _identity) with { User = user, GetMap = () => map };
    }

    public string Kind { get; }

    public EntityName Entity { get; }

    public string? User { get; }

    public CallInvoker Monitor => _monitor.ForUser(User is null ? null : new GatewayUser(User));

    public CallInvoker Osd => _osd.ForUser(User is null ? null : new GatewayUser(User));

    public HostPort DataAddress { get; }

    public DataPlaneOptions DataOptions { get; }

    public void Dispose()
    {
        _monitor.Dispose();
        _osd.Dispose();
        _identity.Dispose();
    }
}
