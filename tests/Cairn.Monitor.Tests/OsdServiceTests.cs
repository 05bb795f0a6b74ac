using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class OsdServiceTests
{
    [Fact]
    public async Task OSDs_boot_report_failed_peers_and_rejoin()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_osd_down_out_interval = 1s");
        for (int i = 0; i < 4; i++)
        {
            await quorum.BootOsdAsync(i);
        }

        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != leader);
        OsdMap map = await quorum.WaitForMapAsync(follower, m => m.IsUp(new OsdId(3)));

        // These subscriptions start first, so that the changes reach them as incremental maps.
        Task<OsdMap> markedDown = quorum.WaitForMapAsync(follower, m => !m.IsUp(new OsdId(0)));
        Task<OsdMap> markedOut = quorum.WaitForMapAsync(follower, m =>
            m.GetOsd(new OsdId(0)) is { In: false, AutoOut: true }
        );

        OsdFailureRequest report = new() { Reporter = 1, ReporterUpFrom = map.GetOsd(new OsdId(1))!.UpFrom.Value };
        report.Failures.Add(
            new OsdFailureRequest.Types.Failure
            {
                Osd = 0,
                UpFrom = map.GetOsd(new OsdId(0))!.UpFrom.Value,
                Kind = FailureKind.ProcessGone,
            }
        );
        await quorum.GetClient(follower, "osd.1").OsdFailureAsync(report);
        await markedDown;
        await markedOut;

        await quorum.GetClient(follower, "osd.0").OsdBootAsync(quorum.CreateBootRequest(0, 2));
        await quorum.WaitForMapAsync(follower, m => m.GetOsd(new OsdId(0)) is { Up: true, In: true });
    }

    [Fact]
    public async Task An_OSD_cannot_act_for_another_OSD_or_send_commands()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        await quorum.BootOsdAsync(0);
        RpcException boot = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.GetClient("a", "osd.1").OsdBootAsync(quorum.CreateBootRequest(0, 2))
        );
        Assert.Equal(StatusCode.PermissionDenied, boot.StatusCode);
        RpcException command = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum
                .GetClient("a", "osd.0")
                .SubmitCommandAsync(TestQuorum.WithId(new Command { OsdOut = new OsdOut { Osds = { 0 } } }))
        );
        Assert.Equal(StatusCode.PermissionDenied, command.StatusCode);
    }

    [Fact]
    public async Task A_subscriber_or_OSD_of_another_cluster_is_refused()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        await quorum.BootOsdAsync(0);
        ByteString other = ByteString.CopyFrom(Guid.NewGuid().ToByteArray(bigEndian: true));
        using AsyncServerStreamingCall<MapUpdate> stream = quorum
            .GetClient("a")
            .SubscribeMaps(new SubscribeMapsRequest { Fsid = other });
        RpcException refused = await Assert.ThrowsAsync<RpcException>(() =>
            stream.ResponseStream.MoveNext(CancellationToken.None)
        );
        Assert.Equal(StatusCode.FailedPrecondition, refused.StatusCode);
        OsdBootRequest boot = quorum.CreateBootRequest(0, 2);
        boot.Fsid = other;
        refused = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.GetClient("a", "osd.0").OsdBootAsync(boot)
        );
        Assert.Equal(StatusCode.FailedPrecondition, refused.StatusCode);
    }

    [Fact]
    public async Task Oversized_requests_of_an_OSD_are_refused()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        uint upFrom = await quorum.BootOsdAsync(0);
        MonitorService.MonitorServiceClient osd = quorum.GetClient("a", "osd.0");
        OsdBootRequest boot = quorum.CreateBootRequest(0, 2);
        boot.DeviceClass = new string('x', 1 << 20);
        OsdPgTempRequest pgTemp = new() { Osd = 0, UpFrom = upFrom };
        pgTemp.Entries.AddRange(Enumerable.Repeat(new OsdPgTempRequest.Types.Entry(), 20_000));

        RpcException pgTempError = await Assert.ThrowsAsync<RpcException>(async () => await osd.OsdPgTempAsync(pgTemp));
        RpcException bootError = await Assert.ThrowsAsync<RpcException>(async () => await osd.OsdBootAsync(boot));

        Assert.Equal(StatusCode.InvalidArgument, pgTempError.StatusCode);
        Assert.Equal(StatusCode.InvalidArgument, bootError.StatusCode);
    }

    [Fact]
    public async Task A_new_leader_requests_all_statistics_and_every_monitor_shows_them_in_status()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        uint upFrom = await quorum.BootOsdAsync(0);
        ReportStatsRequest report = new()
        {
            Osd = new OsdStat
            {
                Osd = 0,
                UpFrom = upFrom,
                CapacityBytes = 1000,
                UsedBytes = 10,
                AvailableBytes = 990,
            },
        };
        ReportStatsReply first = await ReportAsync(quorum, report);
        Assert.True(first.ResendAll);
        report.LeaderTerm = first.LeaderTerm;
        Assert.False((await ReportAsync(quorum, report)).ResendAll);
        foreach (string name in quorum.Names)
        {
            Assert.Equal(1000u, (await quorum.GetClient(name).StatusAsync(new StatusRequest())).CapacityBytes);
        }

        quorum.Kill(await quorum.WaitForLeaderAsync());

        Assert.True((await ReportAsync(quorum, report)).ResendAll);
    }

    [Fact]
    public async Task Watchers_receive_cluster_events()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        using AsyncServerStreamingCall<ClusterEvent> watch = quorum
            .GetClient("b")
            .Watch(new WatchRequest { ReplayCount = 1000 });
        await quorum.BootOsdAsync(0);
        using CancellationTokenSource limit = new(Hang.Limit);
        List<EventKind> kinds = [];
        while (!kinds.Contains(EventKind.OsdUp) && await watch.ResponseStream.MoveNext(limit.Token))
        {
            kinds.Add(watch.ResponseStream.Current.Kind);
        }

        Assert.Contains(EventKind.OsdCreated, kinds);
    }

    [Fact]
    [Soak]
    public async Task A_pool_that_reaches_its_quota_is_flagged_full()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        uint upFrom = await quorum.BootOsdAsync(0);
        await quorum.SubmitAsync(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "p",
                    Size = 1,
                    PgNum = 1,
                },
            }
        );
        CommandResult set = await quorum.SubmitAsync(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = "quota_max_objects",
                    Value = "5",
                },
            }
        );

        PgStat pg = new()
        {
            Pool = set.Pool,
            Objects = 5,
            ReportedEpoch = set.Epoch,
            ReportedSequence = 1,
        };
        await ReportAsync(
            quorum,
            new ReportStatsRequest
            {
                Osd = new OsdStat { Osd = 0, UpFrom = upFrom },
                Pgs = { pg },
            }
        );

        await quorum.WaitForMapAsync("a", m => m.FindPool("p") is { } pool && pool.Flags.HasFlag(PoolFlags.Full));
    }

    [Fact]
    [Soak]
    public async Task Only_a_raised_check_can_be_muted_unless_the_mute_is_sticky()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        Command mute = new() { HealthMute = new HealthMute { Code = "OSDMAP_FLAGS" } };
        Command sticky = new()
        {
            HealthMute = new HealthMute { Code = "OSD_DOWN", Sticky = true },
        };
        Assert.Equal(CommandStatus.Refused, (await quorum.SubmitAsync(mute)).Status);
        Assert.Equal(CommandStatus.Ok, (await quorum.SubmitAsync(sticky)).Status);
        await quorum.SubmitAsync(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        Assert.Equal(CommandStatus.Ok, (await quorum.SubmitAsync(mute)).Status);
        HealthReport report = await quorum.GetClient("a").HealthAsync(new HealthRequest());
        Assert.True(report.Checks.Single(c => c.Code == "OSDMAP_FLAGS").Muted);
    }

    [Fact]
    [Soak]
    public async Task An_out_OSD_is_not_removed_without_confirmation_while_a_PG_may_need_its_data()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        uint upFrom = await quorum.BootOsdAsync(0);
        await quorum.BootOsdAsync(1);
        CommandResult pool = await quorum.SubmitAsync(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "p",
                    Size = 1,
                    PgNum = 1,
                },
            }
        );
        await quorum.SubmitAsync(
            new Command
            {
                OsdDown = new OsdDown { Osds = { 1 }, Force = true },
            }
        );
        CommandResult last = await quorum.SubmitAsync(new Command { OsdOut = new OsdOut { Osds = { 1 } } });
        Command remove = new() { OsdRemove = new OsdRemove { Osd = 1 } };
        PgStat pg = new()
        {
            Pool = pool.Pool,
            Acting = { 0 },
            Up = { 0 },
            ReportedEpoch = last.Epoch,
            ReportedSequence = 1,
            State = "down",
        };
        await ReportAsync(
            quorum,
            new ReportStatsRequest
            {
                Osd = new OsdStat { Osd = 0, UpFrom = upFrom },
                Pgs = { pg },
            }
        );

        CommandResult refused = await quorum.SubmitAsync(remove);
        Assert.Equal(CommandStatus.Refused, refused.Status);
        ErrorAssert.Is(ErrorCode.UnsafeToDestroy, refused.Code, refused.Message, "osd.1");

        pg.ReportedSequence = 2;
        pg.State = "active+clean";
        await ReportAsync(
            quorum,
            new ReportStatsRequest
            {
                Osd = new OsdStat { Osd = 0, UpFrom = upFrom },
                Pgs = { pg },
            }
        );
        Assert.Equal(CommandStatus.Ok, (await quorum.SubmitAsync(remove)).Status);
    }

    private static async Task<ReportStatsReply> ReportAsync(TestQuorum quorum, ReportStatsRequest report)
    {
        for (int i = 0; ; i++)
        {
            try
            {
                return await quorum
                    .GetClient(quorum.Names[i % 3], "osd.0")
                    .ReportStatsAsync(report, deadline: DateTime.UtcNow + Hang.Limit);
            }
            catch (RpcException e)
                when (i < 20 && e.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded)
            {
                // That monitor was killed.
            }
        }
    }
}
