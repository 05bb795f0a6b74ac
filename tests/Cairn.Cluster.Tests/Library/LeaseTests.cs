using System.Text;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Library;

/// <summary>Locks and watches on real daemons. The simulator tests their races.</summary>
public sealed class LeaseTests(SharedCluster shared)
{
    private static readonly LockOptions Exclusive = new() { Lease = PoolSession.Long };

    [Theory]
    [InlineData("locks")]
    [InlineData("locks-ec", "--erasure", "2+1")]
    public async Task A_lock_excludes_others_until_it_is_broken_and_then_its_writes_are_refused(
        string name,
        params string[] options
    )
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), name, options);
        ObjectVersion version = await s.Pool.WriteFullAsync("o", "a"u8.ToArray());
        await using IObjectLock first = await s.Pool.LockAsync("o", Exclusive with { Description = "first" });
        Assert.Equal(version, (await s.Other.StatAsync("o")).Version);
        Assert.Empty(await s.Other.GetXattrsAsync("o"));
        Assert.Null(await s.Other.TryLockAsync("o", Exclusive with { Shared = true }));
        await (await s.Other.LockAsync("o", Exclusive with { Name = "another" })).ReleaseAsync();
        await s.Pool.OperateAsync("o", new ObjectOperation().AssertLock(first).Append("b"u8.ToArray()));

        Task<IObjectLock> waiter = s.Other.LockAsync("o", Exclusive);
        LockInfo holder = Assert.Single(await s.Other.ListLocksAsync("o"));
        Assert.Equal(
            (first.Id, "first", "client.admin", s.Client.Id),
            (holder.Id, holder.Description, holder.Entity, holder.ClientId)
        );
        Assert.True(await s.Other.BreakLockAsync("o", holder.Id));
        await using IObjectLock second = await waiter.WaitAsync(Hang.Limit);
        Assert.True(second.FencingToken > first.FencingToken);
        await Assert.ThrowsAsync<LockLostException>(() =>
            s.Pool.OperateAsync("o", new ObjectOperation().AssertLock(first).Remove())
        );
        await Assert.ThrowsAsync<LockLostException>(() => first.RenewAsync());
        Assert.True(first.Lost.IsCancellationRequested);
        Assert.Equal("ab"u8.ToArray(), await s.Pool.ReadAsync("o"));
    }

    [Fact]
    public async Task The_holders_of_an_object_are_bounded_and_invalid_input_is_rejected()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "lock-limits");
        await Task.WhenAll(
            Enumerable.Range(0, 256).Select(_ => s.Pool.LockAsync("o", Exclusive with { Shared = true }))
        );
        await PoolSession.AssertStatusAsync(CairnStatus.TooLarge, () => s.Pool.WatchAsync("o"));
        await PoolSession.AssertStatusAsync(CairnStatus.NotFound, () => s.Pool.WatchAsync("missing"));
        await PoolSession.AssertStatusAsync(CairnStatus.InvalidArgument, () =>
            s.Pool.NotifyAsync("o", new byte[65537])
        );
        await PoolSession.AssertStatusAsync(CairnStatus.InvalidArgument, () =>
            s.Pool.LockAsync("p", new() { Name = new('x', 101) })
        );
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() =>
            s.Pool.LockAsync("p", new() { Lease = TimeSpan.Zero })
        );
    }

    [Fact]
    public async Task A_notification_returns_replies_and_silent_watchers_and_removing_the_object_ends_a_watch()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "watches");
        await s.Pool.CreateAsync("o", exclusive: true);
        Assert.Empty((await s.Pool.NotifyAsync("o")).Replies);
        await using IObjectWatch watch = await s.Other.WatchAsync("o", PoolSession.Long);
        await using IAsyncEnumerator<WatchEvent> events = watch.GetAsyncEnumerator();
        Task<NotifyResult> sent = s.Pool.NotifyAsync("o", "ping"u8.ToArray(), PoolSession.Long);
        WatchEvent received = await NextAsync(events, isMissed: false);
        Assert.Equal(("ping", s.Client.Id), (Encoding.UTF8.GetString(received.Payload.Span), received.SenderId));
        received.Acknowledge("pong"u8.ToArray());
        Assert.Equal("pong"u8.ToArray(), Assert.Single((await sent.WaitAsync(Hang.Limit)).Replies).Payload.ToArray());
        Assert.Equal(
            watch.Id,
            Assert.Single((await s.Pool.NotifyAsync("o", timeout: TimeSpan.FromMilliseconds(50))).TimedOut).Id
        );

        await s.Pool.RemoveAsync("o");
        await Assert.ThrowsAsync<ObjectNotFoundException>(async () =>
        {
            while (await events.MoveNextAsync().AsTask().WaitAsync(Hang.Limit)) { }
        });
    }

    [Fact]
    [Soak]
    public async Task Locks_watches_and_counters_survive_the_death_of_the_primary()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await using PoolSession s = await PoolSession.CreateAsync(cluster, "data");
        await using IObjectLock held = await s.Pool.LockAsync("o", Exclusive);
        await using IObjectWatch watch = await s.Other.WatchAsync("o", PoolSession.Long);
        await using IAsyncEnumerator<WatchEvent> events = watch.GetAsyncEnumerator();
        Task<NotifyResult> sent = s.Pool.NotifyAsync("o", "ping"u8.ToArray(), PoolSession.Long);
        WatchEvent pending = await NextAsync(events, isMissed: false);

        Task kill = cluster.DevAsync(
            "kill",
            s.Client.Map.MapPg(s.Client.Map.ObjectToPg(s.Pool.PoolId, "", "o")).ActingPrimary.ToString()
        );
        List<long> sums = [];
        while (!kill.IsCompleted)
        {
            sums.AddRange(await Task.WhenAll(Enumerable.Range(0, 32).Select(_ => s.Pool.AddOmapAsync("o", "n", 1))));
        }

        Assert.Equal(Enumerable.Range(1, sums.Count).Select(static n => (long)n), sums);
        pending.Acknowledge("late"u8.ToArray());
        await NextAsync(events, isMissed: true);
        Assert.Equal("late"u8.ToArray(), Assert.Single((await sent.WaitAsync(Hang.Limit)).Replies).Payload.ToArray());
        Assert.Null(await s.Other.TryLockAsync("o"));
        await s.Pool.OperateAsync("o", new ObjectOperation().AssertLock(held).Remove());
    }

    [Fact]
    public async Task The_command_line_locks_watches_and_notifies()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "cli-leases");
        string[] target = ["-p", "cli-leases", "o"],
            acquire = ["lock", "acquire", .. target, "--lease", "1h"];
        Assert.Equal(7, (await s.Cluster.TryCairnAsync([.. acquire, "--", "sh", "-c", "exit 7"])).ExitCode);
        await using IObjectLock held = (await s.Pool.TryLockAsync("o", Exclusive))!;
        Assert.Contains(
            "is locked",
            (await s.Cluster.TryCairnAsync([.. acquire, "--no-wait"])).Error,
            StringComparison.Ordinal
        );
        Assert.Contains(
            $"{held.Id:x16}",
            await s.Cluster.CairnAsync(["lock", "ls", .. target]),
            StringComparison.Ordinal
        );
        await s.Cluster.CairnAsync(["lock", "break", .. target, $"{held.Id:x16}"]);

        Task<ProcessResult> running = s.Cluster.TryCairnAsync([
            "lock",
            "acquire",
            .. target,
            "--lease",
            "3s",
            "--",
            "tail",
            "-f",
            "/dev/null",
        ]);
        Task<ProcessResult> watcher = s.Cluster.TryCairnAsync(["watch", .. target, "--reply", "pong"]);
        await Hang.UntilAsync(async () => (await s.Pool.ListWatchersAsync("o")).Count == 1);
        await Hang.UntilAsync(async () => running.IsCompleted || (await s.Pool.ListLocksAsync("o")).Count == 1);
        Assert.Contains(
            "pong",
            await s.Cluster.CairnAsync(["notify", .. target, "ping", "--timeout", "1h"]),
            StringComparison.Ordinal
        );
        await s.Pool.RemoveAsync("o");
        Assert.Contains("client.admin: ping", (await watcher).Output, StringComparison.Ordinal);
        Assert.Contains("tail was killed", (await running).Error, StringComparison.Ordinal);
    }

    private static async Task<WatchEvent> NextAsync(IAsyncEnumerator<WatchEvent> events, bool isMissed)
    {
        do
        {
            Assert.True(await events.MoveNextAsync().AsTask().WaitAsync(Hang.Limit));
        } while (events.Current.IsMissed != isMissed);
        return events.Current;
    }
}
