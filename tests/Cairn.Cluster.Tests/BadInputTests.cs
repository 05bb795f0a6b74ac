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

/// <summary>Bad input produces one clear error, changes nothing and crashes no daemon.</summary>
public sealed class BadInputTests
{
    [Theory]
    [InlineData("cairn-mon")]
    [InlineData("cairn-osd")]
    [InlineData("cairn-nbd")]
    public async Task Each_link_runs_its_own_daemon_and_reports_usage_errors(string daemon)
    {
        Assert.Contains(
            $"{daemon} [",
            (await CairnExecutable.RunAsync(daemon, ["--help"])).EnsureSuccess().Output,
            StringComparison.Ordinal
        );
        ProcessResult result = await CairnExecutable.RunAsync(daemon, ["--conf"]);
        Assert.Equal(2, result.ExitCode);
        ErrorAssert.Printed(ErrorCode.Usage, result.Error, daemon, "--conf");
    }

    /// <summary>This needs the native executable, because CoreCLR does not start without a standard input.</summary>
    [Fact]
    public async Task Printing_fails_if_both_standard_input_and_output_are_closed()
    {
        string[] arguments = ["-c", "exec \"$0\" config help <&- >&-", CairnExecutable.GetPath("cairn")];

        ProcessResult result = await CairnExecutable.RunAsync("/bin/sh", arguments);

        Assert.Equal(1, result.ExitCode);
        ErrorAssert.Printed(ErrorCode.IoError, result.Error, "cairn", "standard output: it is closed");
    }

    [Fact]
    public async Task Invalid_requests_are_rejected_with_the_reason()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "osd_max_object_size=32MiB");
        await cluster.CreatePoolAsync("data");
        string file = Path.GetTempFileName();
        try
        {
            await File.WriteAllBytesAsync(file, new byte[100]);
            await AssertFailsAsync(cluster, ErrorCode.PoolNotFound, "no-such-pool", "put", "-p", "no-such-pool", file);
            await AssertFailsAsync(
                cluster,
                ErrorCode.NameTooLong,
                "2049",
                "put",
                "-p",
                "data",
                file,
                new string('x', 2049)
            );
            await AssertFailsAsync(
                cluster,
                ErrorCode.PlacementImpossible,
                "wide",
                "pool",
                "create",
                "wide",
                "--size",
                "5"
            );
            await AssertFailsAsync(
                cluster,
                ErrorCode.ObjectNotFound,
                "no-such-object",
                "get",
                "-p",
                "data",
                "no-such-object",
                "-"
            );
            await AssertFailsAsync(
                cluster,
                ErrorCode.PoolNotFound,
                "no-such-pool",
                "pool",
                "rm",
                "no-such-pool",
                "no-such-pool"
            );
            await AssertFailsAsync(cluster, ErrorCode.OsdNotFound, "99", "osd", "out", "99");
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
    public async Task A_daemon_refuses_to_start_with_a_foreign_store_or_an_invalid_configuration()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.DevAsync("kill", "osd.0");
        string conf = await File.ReadAllTextAsync(cluster.ConfPath);

        // mkfs over a store that is in use.
        ProcessResult used = await CairnExecutable.RunAsync(
            "cairn-osd",
            ["mkfs", "--id", "0", "--conf", cluster.ConfPath]
        );
        Assert.Equal(1, used.ExitCode);
        Assert.Contains("osd.0", used.Error, StringComparison.Ordinal);

        // Another cluster's configuration.
        string foreign = Path.Combine(Path.GetDirectoryName(cluster.ConfPath)!, "foreign.conf");
        string fsid = conf.Split('\n').Single(static l => l.StartsWith("fsid = ", StringComparison.Ordinal))[
            "fsid = ".Length..
        ];
        await File.WriteAllTextAsync(foreign, conf.Replace(fsid, Guid.NewGuid().ToString(), StringComparison.Ordinal));
        ProcessResult wrongFsid = await CairnExecutable.RunAsync("cairn-osd", ["--id", "0", "--conf", foreign]);
        Assert.Equal(1, wrongFsid.ExitCode);
        ErrorAssert.Printed(ErrorCode.WrongCluster, wrongFsid.Error, fsid);

        // An unknown option.
        string corrupt = Path.Combine(Path.GetDirectoryName(cluster.ConfPath)!, "corrupt.conf");
        await File.WriteAllTextAsync(corrupt, conf + "\n[osd]\nosd_heartbeat_graze = 6s\n");
        ProcessResult badLine = await CairnExecutable.RunAsync("cairn-osd", ["--id", "0", "--conf", corrupt]);
        Assert.Equal(1, badLine.ExitCode);
        ErrorAssert.Printed(ErrorCode.OptionUnknown, badLine.Error, "osd_heartbeat_graze");
        Assert.Contains("corrupt.conf:", badLine.Error, StringComparison.Ordinal);

        // None of this did any harm.
        await cluster.DevAsync("start", "osd.0");
        await cluster.WaitForAsync("osd.0 up", static s => s.OsdsUp == 1);
    }

    /// <param name="areEqual">
    /// If false, one OSD has an eighth of the others' capacity. The PGs for which it is not the primary could otherwise
    /// fill it until it stops.
    /// </param>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Soak]
    public async Task A_full_disk_rejects_writes_but_allows_removals(bool areEqual)
    {
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1,
            osds: areEqual ? 3 : 2,
            areEqual ? "osd_store_size=256MiB" : "osd_store_size=2GiB"
        );
        if (!areEqual)
        {
            await File.WriteAllTextAsync(
                cluster.ConfPath,
                (await File.ReadAllTextAsync(cluster.ConfPath)).Replace("2GiB", "256MiB", StringComparison.Ordinal)
            );
            await cluster.DevAsync("add-osd");
        }

        await cluster.CreatePoolAsync("data");
        string file = Path.GetTempFileName();
        try
        {
            await File.WriteAllBytesAsync(file, new byte[32 << 20]);
            int stored = 0;
            ProcessResult run;
            while ((run = await cluster.TryCairnAsync("put", "-p", "data", file, $"file{stored}")).ExitCode == 0)
            {
                stored++;
                Assert.True(stored < 20, "the disk never became full");
            }

            ErrorAssert.Printed(ErrorCode.NoSpace, run.Error);
            await cluster.WaitForAsync("all up", static s => s.OsdsUp == 3);
            for (int i = 0; i < stored; i++)
            {
                await cluster.CairnAsync("rm", "-p", "data", $"file{i}");
            }

            // A primary learns asynchronously that its replicas have free space again.
            ProcessResult again = await Hang.UntilAsync(
                () => cluster.TryCairnAsync("put", "-p", "data", file, "again"),
                static put => !put.Error.Contains(ErrorCode.NoSpace.GetName(), StringComparison.Ordinal)
            );
            again.EnsureSuccess();
        }
        finally
        {
            File.Delete(file);
        }
    }

    /// <summary>
    /// The store has 136 MiB of usable space. Recent writes count as usage, so the first rejections come much earlier.
    /// </summary>
    [Fact]
    [Soak]
    public async Task Rejected_writes_do_not_keep_a_disk_full()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1, "osd_store_size=256MiB");
        await cluster.CreatePoolAsync("data", size: 1, pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        using CancellationTokenSource hang = new(Hang.Limit);
        byte[] data = new byte[1 << 20];
        for (int stored = 0; stored < 120; )
        {
            Exception? error = await Record.ExceptionAsync(() =>
                pool.WriteAsync($"o{stored}", 0, data, cancellationToken: hang.Token)
            );
            Assert.True(error is null or NoSpaceException, $"after {stored} MiB: {error}");
            stored += error is null ? 1 : 0;
        }
    }

    /// <summary>
    /// The reply is held until the write is durable. The data that was read must still be intact then, regardless of
    /// what else the OSD reads in the meantime.
    /// </summary>
    [Fact]
    public async Task A_read_and_overwrite_in_one_operation_returns_the_old_data()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "osd_memory_target=128MiB");
        await cluster.CreatePoolAsync("data");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        byte[][] values =
        [
            .. Enumerable.Range(0, 64).Select(static i => Enumerable.Repeat((byte)(i + 1), 300_000 + i).ToArray()),
        ];
        await Task.WhenAll(values.Select((value, i) => pool.WriteFullAsync($"o{i}", value)));
        for (int round = 1; round <= 10; round++)
        {
            await Task.WhenAll(
                Enumerable
                    .Range(0, values.Length)
                    .Select(async i =>
                    {
                        byte[] next = values[(i + round) % values.Length];
                        OperationResult result = await pool.OperateAsync(
                            $"o{i}",
                            new ObjectOperation().Read().WriteFull(next)
                        );
                        Assert.True(result.Steps[0].Data.Span.SequenceEqual(values[(i + round - 1) % values.Length]));
                    })
            );
        }
    }

    /// <summary>
    /// Otherwise it would occupy the OSD's request budget forever, and enough such requests would block all clients.
    /// </summary>
    [Fact]
    [Soak]
    public async Task A_request_with_an_impossibly_high_epoch_is_rejected()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("data", size: 1, pgs: 1);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        var answer = new FirstReplyHandler();
        DataConnection connection = await new DataConnector(DataPlaneOptions.From(config, identity)).ConnectAsync(
            HostPort.Parse(client.Map.GetOsd(new OsdId(0))!.DataAddress),
            EntityName.Osd(0),
            answer,
            CancellationToken.None
        );
        connection.Send(
            new OsdOpFrame(
                new OsdOp(
                    new RequestId(7, 1),
                    new PgId(pool.PoolId, 0),
                    null,
                    new Epoch(uint.MaxValue),
                    [new ListObjectsOp(null, 1, null)]
                )
            )
        );
        OsdOpReply reply = (await answer.Task.WaitAsync(Hang.Limit)).Reply;
        connection.Close();
        Assert.Equal(OpStatus.InvalidArgument, reply.Status);
        Assert.Contains($"e{uint.MaxValue}", reply.Message, StringComparison.Ordinal);
    }

    private sealed class FirstReplyHandler : TaskCompletionSource<OsdOpReplyFrame>, IFrameHandler
    {
        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
        {
            payload.Dispose();
            TrySetResult((OsdOpReplyFrame)frame);
        }

        public void OnClosed(DataConnection connection, Exception? reason) { }
    }

    private static async Task AssertFailsAsync(
        TestCluster cluster,
        ErrorCode code,
        string expected,
        params string[] arguments
    )
    {
        ProcessResult run = await cluster.TryCairnAsync(arguments);
        Assert.True(run.ExitCode != 0, $"cairn {string.Join(' ', arguments)} succeeded");
        ErrorAssert.Printed(code, run.Error, expected);
    }
}
