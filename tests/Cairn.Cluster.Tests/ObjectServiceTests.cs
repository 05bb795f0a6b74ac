using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Cairn.Objects.Operations;
using Cairn.Security;
using Grpc.Core;
using static Cairn.Cluster.Tests.Harness.ObjectServiceClients;

namespace Cairn.Cluster.Tests;

/// <summary>Tests the object service using only its generated client, without a map or placement.</summary>
public sealed class ObjectServiceTests(SharedCluster shared)
{
    [Fact]
    public async Task A_client_without_a_map_writes_reads_and_lists_by_following_redirects()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("redirects", pgs: 8);
        await using CairnClient cairn = await cluster.ConnectAsync();
        PoolContext pool = await cairn.OpenPoolAsync("redirects");
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        using var osds = new ObjectServiceClients(identity, cairn.Map.GetOsd(new OsdId(0))!.AdminAddress);

        DescribePoolReply described = await osds.First.DescribePoolAsync(
            new DescribePoolRequest { Name = "redirects" }
        );
        Assert.Equal((pool.PoolId, 8u), (described.Pool, described.PgNum));
        RpcException none = await Assert.ThrowsAsync<RpcException>(async () =>
            await osds.First.DescribePoolAsync(new DescribePoolRequest { Name = "nope" })
        );
        Assert.Equal(StatusCode.NotFound, none.StatusCode);

        for (uint i = 0; i < 12; i++)
        {
            // Send it twice, as after a lost reply. It must be applied once.
            OperateRequest append = CreateRequest(
                described.Pool,
                $"o{i}",
                i + 1,
                OpStep.Types.Code.Append,
                "hello"u8.ToArray()
            );
            Assert.Equal(0u, (await osds.OperateAsync(append.Clone())).Reply.Status);
            Assert.Equal(0u, (await osds.OperateAsync(append)).Reply.Status);
            OperateReply read = await osds.OperateAsync(
                CreateRequest(described.Pool, $"o{i}", 1000 + i, OpStep.Types.Code.Read, [])
            );
            Assert.Equal("hello", read.Payload.ToStringUtf8());
        }

        Assert.True(osds.Redirects > 0, "three OSDs share the PGs, so the first cannot be the primary of all of them");
        Assert.Equal("hello"u8.ToArray(), await pool.ReadAsync("o3"));
        List<string> names = [];
        for (uint seed = 0; seed < described.PgNum; seed++)
        {
            OperateRequest list = CreateRequest(described.Pool, null, 2000 + seed, OpStep.Types.Code.ListObjects, []);
            list.Op.PgSeed = seed;
            list.Op.Steps[0].Max = 100;
            names.AddRange((await osds.OperateAsync(list)).Reply.Results[0].Objects.Select(static o => o.Name));
        }

        Assert.Equal(
            Enumerable.Range(0, 12).Select(static i => $"o{i}").Order(StringComparer.Ordinal),
            names.Order(StringComparer.Ordinal)
        );
        Assert.Equal(
            1u,
            (await osds.OperateAsync(CreateRequest(described.Pool, "absent", 9000, OpStep.Types.Code.Stat, [])))
                .Reply
                .Status
        );
    }

    /// <summary>
    /// The reply was lost, other writes pushed the request out of the duplicate detection window, and its primary died.
    /// </summary>
    [Fact]
    [Soak]
    public async Task The_next_primary_does_not_reapply_a_request_that_is_too_old_to_be_recognized()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data", pgs: 1);
        await using CairnClient cairn = await cluster.ConnectAsync();
        PoolContext pool = await cairn.OpenPoolAsync("data");
        PgMapping mapping = cairn.Map.MapPg(new PgId(pool.PoolId, 0));
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        using var osds = new ObjectServiceClients(identity, cairn.Map.GetOsd(mapping.Acting[1])!.AdminAddress);
        OperateRequest append = CreateRequest(pool.PoolId, "a", 1, OpStep.Types.Code.Append, "x"u8.ToArray());
        Assert.Equal(0u, (await osds.OperateAsync(append.Clone())).Reply.Status);
        for (int i = 0; i < 60; i++)
        {
            await Task.WhenAll(Enumerable.Range(0, 100).Select(n => pool.WriteFullAsync($"o{n}", new byte[] { 1 })));
        }

        await cluster.DevAsync("kill", mapping.ActingPrimary.ToString());
        await cluster.WaitForAsync("the next primary serving", static s =>
            s.OsdsUp == 2 && s.PgStates.All(static p => p.State.StartsWith("active", StringComparison.Ordinal))
        );
        append.Op.Resent = true;
        Assert.Equal((uint)OpStatus.OutcomeUnknown, (await osds.OperateAsync(append)).Reply.Status);
        Assert.Equal("x"u8.ToArray(), await pool.ReadAsync("a"));
    }

    [Fact]
    [Soak]
    public async Task Calls_that_are_waiting_for_a_PG_do_not_block_another_pool()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2, "osd_client_message_cap=32");
        await cluster.CreatePoolAsync("stuck", size: 2, pgs: 1);
        await cluster.CreatePoolAsync("fine", size: 2, pgs: 8);
        await cluster.CairnAsync("pool", "set", "stuck", "min_size", "2");
        await cluster.CairnAsync("pool", "set", "fine", "min_size", "1");
        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == 1);
        await using CairnClient cairn = await cluster.ConnectAsync();
        PoolContext fine = await cairn.OpenPoolAsync("fine");
        long stuck = (await cairn.OpenPoolAsync("stuck")).PoolId;
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        using var osds = new ObjectServiceClients(identity, cairn.Map.GetOsd(new OsdId(0))!.AdminAddress);

        // This write makes osd.0 catch up with the map. With an older one, it could redirect the calls to the dead OSD.
        await fine.WriteFullAsync("first", new byte[] { 1 }).WaitAsync(Hang.Limit);
        Task<OperateReply>[] waiting =
        [
            .. Enumerable
                .Range(1, 64)
                .Select(i => osds.OperateAsync(CreateRequest(stuck, "o", (ulong)i, OpStep.Types.Code.Append, [1]))),
        ];
        // Wait until they have arrived and occupy half of the request budget.
        await Hang.UntilAsync(
            () => cluster.CairnAsync("osd", "ops", "0"),
            static ops => ops.Split("append").Length > 16
        );

        await Task.WhenAll(Enumerable.Range(0, 100).Select(i => fine.WriteFullAsync($"o{i}", new byte[] { 1 })))
            .WaitAsync(Hang.Limit);
        Assert.All(waiting, static w => Assert.False(w.IsCompleted));

        await cluster.DevAsync("start", "osd.1");
        Assert.All(await Task.WhenAll(waiting).WaitAsync(Hang.Limit), static reply =>
            Assert.Equal(0u, reply.Reply.Status)
        );
    }
}
