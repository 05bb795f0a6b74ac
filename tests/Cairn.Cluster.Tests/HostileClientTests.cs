using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Objects.Operations;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests;

/// <summary>
/// A peer that has a certificate from the cluster's CA, or once had a valid one, cannot do harm with it.
/// </summary>
public sealed class HostileClientTests(SharedCluster shared)
{
    [Fact]
    public async Task Certificates_of_OSDs_and_monitors_that_are_not_in_the_cluster_are_rejected()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        OsdMap map;
        await using (CairnClient client = await cluster.ConnectAsync())
        {
            map = client.Map;
        }

        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == 1);
        await cluster.CairnAsync("osd", "destroy", "1", "--yes-i-really-mean-it");
        await cluster.CairnAsync("auth", "issue", "osd.7");
        await cluster.CairnAsync("auth", "issue", "mon.z");
        await using (CairnClient admin = await cluster.ConnectAsync())
        {
            // osd.0 accepts osd.1 until it has the map in which that OSD is destroyed.
            using GrpcChannel channel = GrpcChannelFactory.Create(
                HostPort.Parse(map.Osds[0]!.AdminAddress),
                admin.Identity,
                EntityType.Osd
            );
            OsdAdmin.OsdAdminClient osd = new(channel);
            await Hang.UntilAsync(async () =>
                (await osd.OsdStatusAsync(new OsdStatusRequest(), deadline: Deadline)).Epoch >= admin.Map.Epoch.Value
            );
        }

        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        foreach (
            (EntityName entity, string expected) in new[]
            {
                (EntityName.Osd(1), "destroyed"),
                (EntityName.Osd(7), "osd.7"),
                (EntityName.Monitor("z"), "mon.z"),
            }
        )
        {
            using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, entity);
            HandshakeException refused = await Assert.ThrowsAsync<HandshakeException>(() =>
                new DataConnector(DataPlaneOptions.From(config, identity)).ConnectAsync(
                    HostPort.Parse(map.Osds[0]!.DataAddress),
                    EntityName.Osd(0),
                    new NullFrameHandler(),
                    TestContext.Current.CancellationToken
                )
            );
            Assert.Contains(expected, refused.Message, StringComparison.Ordinal);

            using GrpcChannel toOsd = GrpcChannelFactory.Create(
                HostPort.Parse(map.Osds[0]!.AdminAddress),
                identity,
                EntityType.Osd
            );
            await AssertDeniedAsync(expected, async options =>
                await new OsdAdmin.OsdAdminClient(toOsd).ListOpsAsync(new ListOpsRequest(), options)
            );
            await AssertDeniedAsync(expected, async options =>
                await new OsdAdmin.OsdAdminClient(toOsd).StopOsdAsync(new StopOsdRequest(), options)
            );
            await AssertDeniedAsync(expected, async options =>
                await new ObjectService.ObjectServiceClient(toOsd).OperateAsync(new OperateRequest(), options)
            );
            using GrpcChannel toMonitor = GrpcChannelFactory.Create(
                config.MonitorHosts[0],
                identity,
                EntityType.Monitor
            );
            await AssertDeniedAsync(expected, async options =>
                await new MonitorService.MonitorServiceClient(toMonitor).GetMapsAsync(new GetMapsRequest(), options)
            );
        }

        // Only the monitors and the administrator may stop an OSD.
        await cluster.CairnAsync("auth", "issue", "client.unknown");
        foreach (EntityName entity in (EntityName[])[EntityName.Osd(0), EntityName.Client("unknown")])
        {
            using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, entity);
            using GrpcChannel toOsd = GrpcChannelFactory.Create(
                HostPort.Parse(map.Osds[0]!.AdminAddress),
                identity,
                EntityType.Osd
            );
            await AssertDeniedAsync($"{entity}", async options =>
                await new OsdAdmin.OsdAdminClient(toOsd).StopOsdAsync(new StopOsdRequest(), options)
            );
        }
    }

    [Fact]
    public async Task A_write_queued_in_an_OSD_is_not_applied_after_its_client_is_blocklisted()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("disks", pgs: 4);
        await cluster.CairnAsync("auth", "issue", "client.old");
        await cluster.CairnAsync("auth", "add", "client.old", "mon", "allow r", "osd", "allow rw pool=disks");
        await using CairnClient old = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(cluster.ConfPath, "client.old")
        );
        PoolContext pool = await old.OpenPoolAsync("disks");
        await pool.WriteFullAsync("before", "data"u8.ToArray());
        await cluster.DevAsync("kill", "osd.1", "osd.2");
        await cluster.WaitForAsync("two OSDs down", static s => s.OsdsUp == 1);
        await old.RefreshAsync(CancellationToken.None);
        Task late = pool.WriteFullAsync("late", "data"u8.ToArray());
        await Hang.UntilAsync(
            () => cluster.CairnAsync("osd", "ops", "0"),
            ops => late.IsCompleted || ops.Contains("late", StringComparison.Ordinal)
        );
        Assert.False(late.IsCompleted);

        // A write that had to be resent is rejected only when its PG is active again. FenceTests covers the immediate
        // rejection.
        await cluster.CairnAsync("osd", "blocklist", "add", "client.old");
        await cluster.DevAsync("start", "osd.1", "osd.2");
        CairnException refused = await Assert.ThrowsAsync<CairnException>(() => late.WaitAsync(Hang.Limit));
        Assert.Equal(CairnStatus.Blocklisted, refused.Status);
        await cluster.WaitForCleanAsync();
        Assert.Equal("before", (await cluster.CairnAsync("ls", "-p", "disks")).Trim());
    }

    [Fact]
    public async Task Large_and_compressed_requests_from_an_unprivileged_client_are_rejected()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("forbidden", size: 1, pgs: 1);
        await cluster.CairnAsync("auth", "issue", "client.none");
        await cluster.CairnAsync("auth", "add", "client.none", "mon", "allow r");
        await using CairnClient none = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(cluster.ConfPath, "client.none")
        );
        PoolContext pool = await none.OpenPoolAsync("forbidden");
        CairnException refused = await Assert.ThrowsAsync<CairnException>(() =>
            pool.WriteFullAsync("large", new byte[8 << 20])
        );
        Assert.Equal(CairnStatus.PermissionDenied, refused.Status);

        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.none");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        using GrpcChannel channel = GrpcChannelFactory.Create(config.MonitorHosts[0], identity, EntityType.Monitor);
        MonitorService.MonitorServiceClient monitor = new(channel);
        Metadata compressed = new() { { "grpc-internal-encoding-request", "gzip" } };
        RpcException unpacked = await Assert.ThrowsAsync<RpcException>(async () =>
            await monitor.ProbeAsync(new ProbeRequest(), compressed, Deadline)
        );
        Assert.Equal(StatusCode.Unimplemented, unpacked.StatusCode);
        await Assert.ThrowsAsync<RpcException>(async () =>
            await monitor.SubmitCommandAsync(
                new Maps.Commands.Command
                {
                    CrushSetMap = new Maps.Commands.CrushSetMap { Text = new string(' ', 1 << 20) },
                },
                deadline: Deadline
            )
        );
        await monitor.ProbeAsync(new ProbeRequest(), deadline: Deadline);
    }

    private static DateTime Deadline => DateTime.UtcNow + Hang.Limit;

    private static async Task AssertDeniedAsync(string expected, Func<CallOptions, Task> call)
    {
        RpcException denied = await Assert.ThrowsAsync<RpcException>(() => call(new CallOptions(deadline: Deadline)));
        Assert.Equal(StatusCode.PermissionDenied, denied.StatusCode);
        Assert.Contains(expected, denied.Status.Detail, StringComparison.Ordinal);
    }

    private sealed class NullFrameHandler : IFrameHandler
    {
        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload) => payload.Dispose();

        public void OnClosed(DataConnection connection, Exception? reason)
        {
            // No cleanup is needed.
        }
    }
}
