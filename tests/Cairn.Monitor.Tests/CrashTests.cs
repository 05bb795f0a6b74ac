using System.Collections.Concurrent;
using System.Diagnostics;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Wire;
using DotNext.IO.Log;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using Google.Protobuf;
using Grpc.Core;
using LogEntry = Cairn.Monitor.State.Wire.LogEntry;

namespace Cairn.Monitor.Tests;

public sealed class CrashTests
{
    [Fact]
    public async Task Every_acknowledged_command_survives_killing_all_monitors_under_load()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        for (int round = 0; round < 3; round++)
        {
            ConcurrentBag<string> acknowledged = await LoadUntilKilledAsync(quorum, round);
            Assert.NotEmpty(acknowledged);
            quorum.StartAll();
            string leader = await quorum.WaitForLeaderAsync();
            await quorum.WaitUntilListeningAsync(leader);

            // The leader has then applied its entire log.
            await quorum.GetClient(leader).GetConfigAsync(new GetConfigRequest());
            using AsyncServerStreamingCall<ClusterRecord> log = quorum
                .GetClient(leader)
                .ReadLog(new RecordFilter { Text = "config set" });
            HashSet<string> present = [];
            await foreach (ClusterRecord record in log.ResponseStream.ReadAllAsync())
            {
                present.Add(record.Command.CommandLine.Split(' ')[^1]);
            }

            Assert.Subset(present, acknowledged.ToHashSet());
        }
    }

    [Fact]
    [Soak]
    public async Task A_wiped_monitor_catches_up_from_its_peers()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        CommandResult first = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        quorum.Kill("b");
        Directory.Delete(quorum.GetDataDirectory("b"), recursive: true);
        CommandResult second = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));

        Assert.Equal(0, (await quorum.MkfsAsync("b")).ExitCode);
        quorum.Start("b");

        Cairn.Maps.OsdMap map = await quorum.WaitForMapAsync("b", atLeast: second.Epoch);
        Assert.NotNull(map.GetOsd(new Cairn.Maps.OsdId(first.Osd)));
        Assert.NotNull(map.GetOsd(new Cairn.Maps.OsdId(second.Osd)));
    }

    [Fact]
    [Soak]
    public async Task Monitors_that_lost_their_disks_do_not_reinitialize_the_cluster_while_the_remaining_one_is_down()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_client_timeout = 2s");
        CommandResult before = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        quorum.Kill("a");
        foreach (string name in new[] { "b", "c" })
        {
            quorum.Kill(name);
            Directory.Delete(quorum.GetDataDirectory(name), recursive: true);
            Assert.Equal(0, (await quorum.MkfsAsync(name)).ExitCode);
            quorum.Start(name);
        }

        await quorum.WaitUntilListeningAsync("b");
        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.GetClient("b").SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())))
        );
        quorum.Start("a");

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.NotNull(
            (await quorum.WaitForMapAsync(await quorum.WaitForLeaderAsync(), atLeast: before.Epoch)).GetOsd(
                new Cairn.Maps.OsdId(before.Osd)
            )
        );
    }

    /// <summary>
    /// A change that two of three monitors acknowledged exists only on the dead leader's disk once the other's disk is
    /// replaced. mon.a missed the change and is always the first to stand for election. It must not prevent the old
    /// leader from being elected when that returns.
    /// </summary>
    [Fact]
    public async Task A_monitor_that_lost_its_disk_does_not_help_elect_a_leader_that_missed_changes()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_client_timeout = 2s");
        const string behind = "a";
        quorum.Kill(behind);
        CommandResult before = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string leader = await quorum.WaitForLeaderAsync();
        string lost = quorum.Names.Single(n => n != leader && n != behind);
        quorum.Kill(leader);
        quorum.Kill(lost);
        Directory.Delete(quorum.GetDataDirectory(lost), recursive: true);
        Assert.Equal(0, (await quorum.MkfsAsync(lost)).ExitCode);
        quorum.Start(lost);
        quorum.Start(behind);

        await quorum.WaitUntilListeningAsync(behind);
        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.GetClient(behind).SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())))
        );
        quorum.Start(leader);

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.NotNull(
            (await quorum.WaitForMapAsync(await quorum.WaitForLeaderAsync(), atLeast: before.Epoch)).GetOsd(
                new Cairn.Maps.OsdId(before.Osd)
            )
        );
    }

    [Fact]
    public async Task A_monitor_that_was_down_serves_every_epoch_it_missed()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != leader);
        uint before = (await quorum.WaitForMapAsync(follower)).Epoch.Value;
        quorum.Kill(follower);
        CommandResult last = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        for (int i = 0; i < 20; i++)
        {
            last = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        }

        quorum.Start(follower);
        await quorum.WaitForMapAsync(follower, atLeast: last.Epoch);

        MapUpdate maps = await quorum
            .GetClient(follower)
            .GetMapsAsync(new GetMapsRequest { FirstEpoch = before, LastEpoch = last.Epoch });
        Cairn.Maps.OsdMap map = Cairn.Maps.OsdMap.Decode(maps.Full.Span);
        map = maps.Incrementals.Aggregate(map, (at, delta) =>
            at.Apply(Cairn.Maps.OsdMapIncremental.Decode(delta.Span))
        );
        Assert.Equal((last.Epoch, 21), (map.Epoch.Value, map.Osds.Count(o => o is not null)));
    }

    [Fact]
    [Soak]
    public async Task A_monitor_without_a_leader_ends_subscriptions_and_serves_new_maps_once_the_quorum_is_back()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        uint epoch = (await quorum.WaitForMapAsync("a", atLeast: 1)).Epoch.Value;
        Task<Cairn.Maps.OsdMap> nextMap = quorum.WaitForMapAsync("a", atLeast: epoch + 1);
        quorum.Kill("b");
        quorum.Kill("c");

        using AsyncServerStreamingCall<MapUpdate> maps = quorum
            .GetClient("a")
            .SubscribeMaps(new SubscribeMapsRequest(), deadline: DateTime.UtcNow + Hang.Limit);
        RpcException end = await Assert.ThrowsAsync<RpcException>(async () =>
        {
            while (await maps.ResponseStream.MoveNext(CancellationToken.None))
            {
                // The monitor still sends the maps that it has.
            }
        });
        Assert.Equal(StatusCode.Unavailable, end.StatusCode);

        quorum.Start("b");
        await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        Assert.True((await nextMap).Epoch.Value > epoch);
    }

    /// <summary>
    /// Otherwise it would apply no more entries, and its callers would wait forever. After a restart, there may be free
    /// space again.
    /// </summary>
    [Fact]
    [Soak]
    public async Task A_follower_that_cannot_write_its_snapshot_stops()
    {
        using TestQuorum quorum = TestQuorum.Create(3);
        await quorum.CreateDataDirectoriesAsync();
        foreach (string name in quorum.Names)
        {
            await FillLogAsync(quorum.GetDataDirectory(name), entries: 9_990);
        }

        quorum.StartAll();
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != leader);
        await quorum.WaitUntilListeningAsync(follower);
        Directory.Delete(Path.Combine(quorum.GetDataDirectory(follower), "snapshots"));

        // Now every commit needs the follower. If it could fall behind, it would be sent the leader's snapshot instead
        // of taking its own.
        quorum.KillHard(quorum.Names.Single(n => n != leader && n != follower));
        Task<int> exit = quorum.GetProcess(follower).WaitForExitAsync(Hang.Limit);
        using CancellationTokenSource stop = new();
        for (int i = 0; i < 12; i++)
        {
            await Task.WhenAny(exit, quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()), stop.Token));
        }

        await stop.CancelAsync();
        Assert.Equal(1, await exit);
    }

    /// <summary>
    /// Otherwise it would stay the leader and commit nothing. The hung disk is simulated by a FIFO without a reader,
    /// which blocks on open.
    /// </summary>
    [Fact]
    [Soak]
    public async Task A_monitor_whose_disk_hangs_exits()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1, "mon_disk_timeout = 5s");
        string pipe = Path.Combine(quorum.GetDataDirectory("a"), "pipe");
        using (Process mkfifo = Process.Start("mkfifo", [pipe]))
        {
            await mkfifo.WaitForExitAsync();
        }

        File.Move(pipe, Path.Combine(quorum.GetDataDirectory("a"), "probe"), overwrite: true);

        Assert.NotEqual(0, await quorum.GetProcess("a").WaitForExitAsync(Hang.Limit));
        Assert.Contains("has not responded for 5 s", quorum.GetProcess("a").Errors, StringComparison.Ordinal);
    }

    /// <summary>Fills the log with entries. A snapshot is taken after 10,000.</summary>
    private static async Task FillLogAsync(string directory, int entries)
    {
        File.Delete(Path.Combine(directory, "new"));
        MonitorStateMachine machine = new(
            Directory.CreateDirectory(Path.Combine(directory, "snapshots")),
            static _ => { },
            static _ => { }
        );
        await using DurableRaftLog log = new(
            new WriteAheadLog.Options
            {
                Location = Path.Combine(directory, "wal"),
                ChunkSize = 1 << 20,
                HashAlgorithm = WriteAheadLog.IntegrityHashAlgorithm.Crc32,
            },
            machine
        );
        LogEntry noChanges = new() { StampUnixMs = 1, FeatureLevel = FeatureLevel.Latest };
        BinaryLogEntry emptyEntry = new() { Term = 0, Content = noChanges.ToByteArray() };
        await log.AppendAsync(
            new LogEntryProducer<BinaryLogEntry>([.. Enumerable.Repeat(emptyEntry, entries)]),
            startIndex: 1
        );
        await log.CommitAsync(entries);
    }

    private static async Task<ConcurrentBag<string>> LoadUntilKilledAsync(TestQuorum quorum, int round)
    {
        const int Enough = 150;
        ConcurrentBag<string> acknowledged = [];
        using CancellationTokenSource stop = new();
        TaskCompletionSource enough = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task[] writers =
        [
            .. Enumerable
                .Range(0, 16)
                .Select(writer =>
                    Task.Run(async () =>
                    {
                        for (int i = 0; !stop.IsCancellationRequested; i++)
                        {
                            string value = $"host=r{round}w{writer}i{i}";
                            try
                            {
                                CommandResult result = await quorum
                                    .GetClient(quorum.Names[writer % 3])
                                    .SubmitCommandAsync(
                                        TestQuorum.WithId(
                                            new Command
                                            {
                                                ConfigSet = new ConfigSet
                                                {
                                                    Section = "osd",
                                                    Name = "crush_location",
                                                    Value = value,
                                                },
                                            }
                                        ),
                                        cancellationToken: stop.Token
                                    );
                                Assert.Equal(CommandStatus.Ok, result.Status);
                                acknowledged.Add(value);
                            }
                            catch (RpcException)
                            {
                                // The command was not acknowledged, so it may or may not have been applied.
                            }

                            if (acknowledged.Count >= Enough)
                            {
                                enough.TrySetResult();
                            }
                        }
                    })
                ),
        ];
        await enough.Task.WaitAsync(Hang.Limit);
        Parallel.ForEach(quorum.Names, quorum.KillHard);
        await stop.CancelAsync();
        await Task.WhenAll(writers);
        return acknowledged;
    }
}
