using System.Collections.Concurrent;
using System.Diagnostics;
using Cairn.Maps.Commands;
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
    public async Task After_kill_9_of_all_monitors_under_load_every_acknowledged_command_is_there()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        for (int round = 0; round < 3; round++)
        {
            ConcurrentBag<string> acknowledged = await LoadUntilKilledAsync(quorum, round);
            Assert.NotEmpty(acknowledged);
            quorum.StartAll();
            string leader = await quorum.LeaderAsync();
            await quorum.ServesAsync(leader);
            GetConfigReply config = await quorum.Client(leader).GetConfigAsync(new GetConfigRequest());
            HashSet<string> present = [.. config.Options.Select(o => o.Section)];
            Assert.Subset(present, acknowledged.ToHashSet());
        }
    }

    [Fact]
    public async Task A_wiped_monitor_catches_up_from_its_peers()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        CommandResult first = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        quorum.Kill("b");
        Directory.Delete(quorum.FolderOf("b"), recursive: true);
        CommandResult second = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));

        Assert.Equal(0, (await quorum.MkfsAsync("b")).ExitCode);
        quorum.Start("b");

        Cairn.Maps.OsdMap map = await quorum.MapAsync("b", atLeast: second.Epoch);
        Assert.NotNull(map.Osd(new Cairn.Maps.OsdId(first.Osd)));
        Assert.NotNull(map.Osd(new Cairn.Maps.OsdId(second.Osd)));
    }

    [Fact]
    public async Task Monitors_that_lost_their_disks_do_not_begin_the_cluster_anew_while_the_last_is_away()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_client_timeout = 2s");
        CommandResult before = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        quorum.Kill("a");
        foreach (string name in new[] { "b", "c" })
        {
            quorum.Kill(name);
            Directory.Delete(quorum.FolderOf(name), recursive: true);
            Assert.Equal(0, (await quorum.MkfsAsync(name)).ExitCode);
            quorum.Start(name);
        }

        await quorum.ServesAsync("b");
        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.Client("b").SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid()))));
        quorum.Start("a");

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.NotNull((await quorum.MapAsync(await quorum.LeaderAsync(), atLeast: before.Epoch)).Osd(new Cairn.Maps.OsdId(before.Osd)));
    }

    /// <summary>
    /// What two of three acknowledged is on the dead leader's disk only, once the other's is replaced. The one that missed it, mon.a, is
    /// always the first to stand for election: it must not keep the leader from leading when that is back.
    /// </summary>
    [Fact]
    public async Task A_monitor_that_lost_its_disk_does_not_help_one_to_lead_that_missed_changes()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_client_timeout = 2s");
        const string behind = "a";
        quorum.Kill(behind);
        CommandResult before = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string leader = await quorum.LeaderAsync();
        string lost = quorum.Names.Single(n => n != leader && n != behind);
        quorum.Kill(leader);
        quorum.Kill(lost);
        Directory.Delete(quorum.FolderOf(lost), recursive: true);
        Assert.Equal(0, (await quorum.MkfsAsync(lost)).ExitCode);
        quorum.Start(lost);
        quorum.Start(behind);

        await quorum.ServesAsync(behind);
        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.Client(behind).SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid()))));
        quorum.Start(leader);

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.NotNull((await quorum.MapAsync(await quorum.LeaderAsync(), atLeast: before.Epoch)).Osd(new Cairn.Maps.OsdId(before.Osd)));
    }

    [Fact]
    public async Task A_monitor_that_was_away_serves_every_epoch_it_missed()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string leader = await quorum.LeaderAsync();
        string follower = quorum.Names.First(n => n != leader);
        uint before = (await quorum.MapAsync(follower)).Epoch.Value;
        quorum.Kill(follower);
        CommandResult last = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        for (int i = 0; i < 20; i++)
        {
            last = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        }

        quorum.Start(follower);
        await quorum.MapAsync(follower, atLeast: last.Epoch);

        MapUpdate maps = await quorum.Client(follower).GetMapsAsync(new GetMapsRequest { FirstEpoch = before, LastEpoch = last.Epoch });
        Cairn.Maps.OsdMap map = Cairn.Maps.OsdMap.Decode(maps.Full.Span);
        map = maps.Incrementals.Aggregate(map, (at, delta) => at.Apply(Cairn.Maps.OsdMapIncremental.Decode(delta.Span)));
        Assert.Equal((last.Epoch, 21), (map.Epoch.Value, map.Osds.Count(o => o is not null)));
    }

    /// <summary>It would apply nothing more, and who asks it would wait for ever. A new start may find room.</summary>
    [Fact]
    public async Task A_follower_that_can_not_write_its_snapshot_stops()
    {
        using TestQuorum quorum = TestQuorum.Create(3);
        await quorum.MakeFoldersAsync();
        foreach (string name in quorum.Names)
        {
            await FillLogAsync(quorum.FolderOf(name), entries: 9_990);
        }

        quorum.StartAll();
        string leader = await quorum.LeaderAsync();
        string follower = quorum.Names.First(n => n != leader);
        await quorum.ServesAsync(follower);
        Directory.Delete(Path.Combine(quorum.FolderOf(follower), "snapshots"));
        for (int i = 0; i < 12; i++)
        {
            await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        }

        Assert.Equal(1, await quorum.ProcessOf(follower).WaitForExitAsync(Hang.Limit));
    }

    /// <summary>It would keep the lead and commit nothing. Its disk is played by a pipe that nobody reads: who opens it waits.</summary>
    [Fact]
    public async Task A_monitor_whose_disk_hangs_ends()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1, "mon_disk_timeout = 5s");
        string pipe = Path.Combine(quorum.FolderOf("a"), "pipe");
        using (Process mkfifo = Process.Start("mkfifo", [pipe]))
        {
            await mkfifo.WaitForExitAsync();
        }

        File.Move(pipe, Path.Combine(quorum.FolderOf("a"), "probe"), overwrite: true);

        Assert.NotEqual(0, await quorum.ProcessOf("a").WaitForExitAsync(Hang.Limit));
        Assert.Contains("has not answered for 5 s", quorum.ProcessOf("a").Errors, StringComparison.Ordinal);
    }

    /// <summary>After 10,000 entries there is a snapshot.</summary>
    private static async Task FillLogAsync(string folder, int entries)
    {
        File.Delete(Path.Combine(folder, "new"));
        MonitorStateMachine machine = new(Directory.CreateDirectory(Path.Combine(folder, "snapshots")), static _ => { }, static _ => { });
        await using FlushingWal log = new(
            new WriteAheadLog.Options
            {
                Location = Path.Combine(folder, "wal"),
                ChunkSize = 1 << 20,
                HashAlgorithm = WriteAheadLog.IntegrityHashAlgorithm.Crc32,
            },
            machine);
        BinaryLogEntry nothing = new() { Term = 0, Content = new LogEntry { StampUnixMs = 1 }.ToByteArray() };
        await log.AppendAsync(new LogEntryProducer<BinaryLogEntry>([.. Enumerable.Repeat(nothing, entries)]), startIndex: 1);
        await log.CommitAsync(entries);
    }

    private static async Task<ConcurrentBag<string>> LoadUntilKilledAsync(TestQuorum quorum, int round)
    {
        const int Enough = 150;
        ConcurrentBag<string> acknowledged = [];
        using CancellationTokenSource stop = new();
        TaskCompletionSource enough = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task[] writers = [.. Enumerable.Range(0, 16).Select(writer => Task.Run(async () =>
        {
            for (int i = 0; !stop.IsCancellationRequested; i++)
            {
                string section = $"mon.r{round}w{writer}i{i}";
                try
                {
                    CommandResult result = await quorum.Client(quorum.Names[writer % 3]).SubmitCommandAsync(
                        TestQuorum.WithId(
                            new Command { ConfigSet = new ConfigSet { Section = section, Name = "log_level", Value = "debug" } }),
                        cancellationToken: stop.Token);
                    Assert.Equal(CommandStatus.Ok, result.Status);
                    acknowledged.Add(section);
                }
                catch (RpcException)
                {
                    // Not acknowledged: it may be there or not.
                }

                if (acknowledged.Count >= Enough)
                {
                    enough.TrySetResult();
                }
            }
        }))];
        await enough.Task.WaitAsync(Hang.Limit);
        Parallel.ForEach(quorum.Names, quorum.KillHard);
        await stop.CancelAsync();
        await Task.WhenAll(writers);
        return acknowledged;
    }
}
