using System.Net;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Erasure;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Security;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Stores;
using Cairn.Simulation.Time;
using Google.Protobuf;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.InProcess;

/// <summary>
/// The simulator's OSDs, with their disks and the network between them, as members of a real monitor's cluster.
/// </summary>
internal sealed class SimulatedOsds : IMapSink, IAsyncDisposable
{
    /// <summary>Below the ephemeral range, so that no other socket at the cluster's address takes it.</summary>
    private const int AdminPort = 26800;

    private static readonly ClusterOptions Options = new()
    {
        ShardCount = 1,
        ReportsPgStats = true,
        ReportIntervalUs = 250_000,
        Network = new()
        {
            DelayMinUs = 1,
            DelayMaxUs = 10,
            SlowShare = 0,
        },
        Disk = new()
        {
            FlushMinUs = 1,
            FlushMaxUs = 10,
            SlowShare = 0,
            ReadMaxUs = 20,
        },
    };

    private readonly SimulatorThread _simulator = new();
    private readonly List<EntityIdentity> _identities = [];
    private readonly List<OsdListener> _listeners = [];
    private readonly List<OsdMonitorSession> _sessions = [];
    private readonly EntityIdentity _administrator;
    private readonly MonitorSession _monitor;
    private readonly WebApplication _adminServer;
    private volatile OsdMap? _map;

    /// <param name="config">The administrator's configuration.</param>
    public SimulatedOsds(CairnConfig config, string host, int count)
    {
        _administrator = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        _monitor = new MonitorSession(config, _administrator, NullLogger.Instance);
        for (int id = 0; id < count; id++)
        {
            EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, EntityName.Osd(id));
            DataPlaneOptions dataPlane = DataPlaneOptions.From(config, identity) with
            {
                GetMap = () => _map,
                RefusalReason = GetRefusalReason,
            };
            _identities.Add(identity);
            _listeners.Add(new OsdListener(new OsdId(id), IPAddress.Parse(host), dataPlane, _simulator));
            _sessions.Add(new OsdMonitorSession(config, identity));
        }

        HostPort adminAddress = new(host, AdminPort);
        _adminServer = CreateAdminServer(config, adminAddress);
        _simulator.Start(() => CreateSimulation(adminAddress));
    }

    /// <summary>Adds the OSDs to the cluster, and returns when all of them are up.</summary>
    public async Task StartAsync()
    {
        await _adminServer.StartAsync();
        for (int id = 0; id < _identities.Count; id++)
        {
            CommandResult result = await _monitor.SubmitCommandAsync(
                SimCommands.CreateOsd(id, disk: 0),
                CancellationToken.None
            );
            Invariant.Require(result.Status == CommandStatus.Ok, result.Message);
        }

        _monitor.Subscribe(null, this);
        await Hang.UntilAsync(() =>
            _simulator.QueryAsync(static cluster => cluster.Osds.All(static osd => osd.Process!.IsActive))
        );
    }

    /// <summary>Returns the newest map in the format of <c>cairn-osd store get-osdmap</c>.</summary>
    public async Task<byte[]> ExportMapAsync()
    {
        MapUpdate update = await _monitor.CallAsync(
            static (monitor, call) => monitor.GetMapsAsync(new GetMapsRequest { Confirm = true }, call),
            CancellationToken.None
        );
        await Hang.UntilAsync(() => Task.FromResult(_map?.Epoch.Value >= update.LastEpoch));
        return update.ToByteArray();
    }

    /// <inheritdoc cref="InProcessCluster.Damage"/>
    public void Damage(string name, ByteRange range)
    {
        _simulator.Post(cluster =>
        {
            foreach (SimOsd osd in cluster.Osds)
            {
                AddBadRange(osd.Disk.Store, name, range);
            }
        });
    }

    public void OnMap(OsdMap map)
    {
        _map = map;
        foreach (OsdListener listener in _listeners)
        {
            listener.CloseUnauthorizedConnections();
        }

        _simulator.Post(cluster => ((RealMonitorLink)cluster.MonitorLink).Publish(map));
    }

    public async ValueTask DisposeAsync()
    {
        IAsyncDisposable[] parts = [_monitor, _adminServer, _simulator, .. _listeners, .. _sessions];
        foreach (IAsyncDisposable part in parts)
        {
            await part.DisposeAsync();
        }

        foreach (EntityIdentity identity in _identities)
        {
            identity.Dispose();
        }

        _administrator.Dispose();
    }

    private static void AddBadRange(ModelStore store, string name, ByteRange range)
    {
        foreach (PgId pg in store.ListCollections())
        {
            foreach (ObjectId id in store.Content[pg].Objects.Keys.Where(id => id.Name == name))
            {
                store.AddBadRange(pg, id, range);
            }
        }
    }

    private string? GetRefusalReason(Credential peer) =>
        _map is { } map ? CertificateValidator.GetRefusalReason(peer, map) : null;

    /// <summary>The only call that these OSDs serve needs no more than a valid key.</summary>
    private ValueTask RequireAcceptedPeerAsync(Grpc.Core.ServerCallContext context, Maps.Auth.Right required)
    {
        string? reason = GetRefusalReason(context.GetPeerCredential());
        if (reason is not null)
        {
            throw AuthorizationInterceptor.CreatePeerRejection(reason);
        }

        return ValueTask.CompletedTask;
    }

    private WebApplication CreateAdminServer(CairnConfig config, HostPort address)
    {
        GrpcClientLimiter limiter = new(config, TimeProvider.System);
        IPEndPoint endPoint = new(IPAddress.Parse(address.Host), address.Port);
        WebApplicationBuilder builder = ServerBuilder.CreateGrpc(endPoint, _identities[0], limiter, _ =>
            new(RequireAcceptedPeerAsync)
        );
        builder.Services.AddSingleton(new OsdEpochService(_simulator));
        WebApplication server = builder.Build();
        server.MapGrpcService<OsdEpochService>();
        return server;
    }

    private SimCluster CreateSimulation(HostPort adminAddress)
    {
        ClusterOptions options = Options with { OsdCount = _listeners.Count };
        SimCluster cluster = new(seed: 1, options, new EventTrace(0), owner => new RealMonitorLink(
            owner,
            _sessions,
            $"{adminAddress}"
        ));
        long wallClockOffsetMs = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - EventQueue.UnixStartMs;
        foreach (SimOsd osd in cluster.Osds)
        {
            osd.ListenAddress = _listeners[osd.Id.Value].Address;
            osd.WallClockOffsetMs = wallClockOffsetMs;
        }

        return cluster;
    }
}
