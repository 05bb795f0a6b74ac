using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Security;

namespace Cairn.Cluster.Tests;

/// <summary>Bad input gets one clear error, changes nothing and kills nobody.</summary>
public sealed class BadInputTests
{
    [Fact]
    public async Task What_the_cluster_can_not_do_is_refused_with_the_reason()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "osd_max_object_size=8MiB");
        await cluster.CreatePoolAsync("data");
        string file = Path.GetTempFileName();
        try
        {
            await File.WriteAllBytesAsync(file, new byte[100]);
            await RefusedAsync(cluster, ErrorCode.PoolNotFound, "no-such-pool", "put", "-p", "no-such-pool", file);
            await RefusedAsync(cluster, ErrorCode.NameTooLong, "2049", "put", "-p", "data", file, new string('x', 2049));
            await RefusedAsync(cluster, ErrorCode.PlacementImpossible, "wide", "pool", "create", "wide", "--size", "5");
            await RefusedAsync(cluster, ErrorCode.ObjectNotFound, "no-such-object", "get", "-p", "data", "no-such-object", "-");
            await RefusedAsync(cluster, ErrorCode.PoolNotFound, "no-such-pool", "pool", "rm", "no-such-pool", "no-such-pool");
            await RefusedAsync(cluster, ErrorCode.OsdNotFound, "99", "osd", "out", "99");
        }
        finally
        {
            File.Delete(file);
        }

        Assert.Equal("data", (await cluster.CairnAsync("pool", "ls")).Trim());
        Assert.Equal("", (await cluster.CairnAsync("ls", "-p", "data")).Trim());
        await cluster.WaitForAsync("all up", static s => s.OsdsUp == 3);
    }

    [Fact]
    public async Task A_daemon_does_not_start_with_what_is_not_its_own()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.DevAsync("kill", "osd.0");
        string conf = await File.ReadAllTextAsync(cluster.ConfPath);

        // mkfs over a store that is in use.
        ProgramRun used = await CairnProgram.RunAsync("cairn-osd", ["mkfs", "--id", "0", "--conf", cluster.ConfPath]);
        Assert.Equal(1, used.ExitCode);
        Assert.Contains("osd.0", used.Error, StringComparison.Ordinal);

        // Another cluster's configuration.
        string foreign = Path.Combine(Path.GetDirectoryName(cluster.ConfPath)!, "foreign.conf");
        string fsid = conf.Split('\n').Single(static l => l.StartsWith("fsid = ", StringComparison.Ordinal))["fsid = ".Length..];
        await File.WriteAllTextAsync(foreign, conf.Replace(fsid, Guid.NewGuid().ToString(), StringComparison.Ordinal));
        ProgramRun wrongFsid = await CairnProgram.RunAsync("cairn-osd", ["--id", "0", "--conf", foreign]);
        Assert.Equal(1, wrongFsid.ExitCode);
        ErrorAssert.Printed(ErrorCode.WrongCluster, wrongFsid.Error, fsid);

        // A line that is no option.
        string corrupt = Path.Combine(Path.GetDirectoryName(cluster.ConfPath)!, "corrupt.conf");
        await File.WriteAllTextAsync(corrupt, conf + "\n[osd]\nosd_heartbeat_graze = 6s\n");
        ProgramRun badLine = await CairnProgram.RunAsync("cairn-osd", ["--id", "0", "--conf", corrupt]);
        Assert.Equal(1, badLine.ExitCode);
        ErrorAssert.Printed(ErrorCode.OptionUnknown, badLine.Error, "osd_heartbeat_graze");
        Assert.Contains("corrupt.conf:", badLine.Error, StringComparison.Ordinal);

        // None of it did harm.
        await cluster.DevAsync("start", "osd.0");
        await cluster.WaitForAsync("osd.0 up", static s => s.OsdsUp == 1);
    }

    /// <param name="areEqual">
    /// False: one has an eighth of the others' space. PGs that it does not lead would fill it until it stops.
    /// </param>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_full_disk_refuses_writes_and_still_removes(bool areEqual)
    {
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1, osds: areEqual ? 3 : 2, areEqual ? "osd_store_size=256MiB" : "osd_store_size=2GiB");
        if (!areEqual)
        {
            await File.WriteAllTextAsync(
                cluster.ConfPath, (await File.ReadAllTextAsync(cluster.ConfPath)).Replace("2GiB", "256MiB", StringComparison.Ordinal));
            await cluster.DevAsync("add-osd");
        }

        await cluster.CreatePoolAsync("data");
        string file = Path.GetTempFileName();
        try
        {
            await File.WriteAllBytesAsync(file, new byte[32 << 20]);
            int stored = 0;
            ProgramRun run;
            while ((run = await cluster.TryCairnAsync("put", "-p", "data", file, $"file{stored}")).ExitCode == 0)
            {
                stored++;
                Assert.True(stored < 20, "the disk never gets full");
            }

            ErrorAssert.Printed(ErrorCode.NoSpace, run.Error);
            await cluster.WaitForAsync("all up", static s => s.OsdsUp == 3);
            for (int i = 0; i < stored; i++)
            {
                await cluster.CairnAsync("rm", "-p", "data", $"file{i}");
            }

            await cluster.CairnAsync("put", "-p", "data", file, "again");
        }
        finally
        {
            File.Delete(file);
        }
    }

    /// <summary>
    /// The answer waits until the write is durable: what was read must still be there then, whatever else the OSD reads meanwhile.
    /// </summary>
    [Fact]
    public async Task Objects_that_are_exchanged_give_what_they_had()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "osd_memory_target=128MiB");
        await cluster.CreatePoolAsync("data");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        byte[][] values = [.. Enumerable.Range(0, 64).Select(static i => Enumerable.Repeat((byte)(i + 1), 300_000 + i).ToArray())];
        await Task.WhenAll(values.Select((value, i) => pool.WriteFullAsync($"o{i}", value)));
        for (int round = 1; round <= 10; round++)
        {
            await Task.WhenAll(Enumerable.Range(0, values.Length).Select(async i =>
            {
                byte[] next = values[(i + round) % values.Length];
                OperationResult result = await pool.OperateAsync($"o{i}", new ObjectOperation().Read().WriteFull(next));
                Assert.True(result.Steps[0].Data.Span.SequenceEqual(values[(i + round - 1) % values.Length]));
            }));
        }
    }

    /// <summary>It would else keep its room at the OSD for ever, and with enough of them nobody was served.</summary>
    [Fact]
    public async Task A_request_of_a_map_that_will_never_be_is_refused()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("data", size: 1, pgs: 1);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        var answer = new FirstAnswer();
        DataConnection connection = await new DataConnector(DataPlaneOptions.From(config, identity)).ConnectAsync(
            HostPort.Parse(client.Map.Osd(new OsdId(0))!.DataAddress), EntityName.Osd(0), answer, CancellationToken.None);
        connection.Send(new OsdOpFrame(
            new OsdOp(new RequestId(7, 1), new PgId(pool.PoolId, 0), null, new Epoch(uint.MaxValue), [new ListObjectsOp(null, 1, null)])));
        OsdOpReply reply = (await answer.Task.WaitAsync(Hang.Limit)).Reply;
        connection.Close();
        Assert.Equal(OpStatus.InvalidArgument, reply.Status);
        Assert.Contains($"e{uint.MaxValue}", reply.Message, StringComparison.Ordinal);
    }

    private sealed class FirstAnswer : TaskCompletionSource<OsdOpReplyFrame>, IFrameHandler
    {
        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
        {
            payload.Dispose();
            TrySetResult((OsdOpReplyFrame)frame);
        }

        public void OnClosed(DataConnection connection, Exception? reason)
        {
        }
    }

    private static async Task RefusedAsync(TestCluster cluster, ErrorCode code, string names, params string[] arguments)
    {
        ProgramRun run = await cluster.TryCairnAsync(arguments);
        Assert.True(run.ExitCode != 0, $"cairn {string.Join(' ', arguments)} succeeded");
        ErrorAssert.Printed(code, run.Error, names);
    }
}
