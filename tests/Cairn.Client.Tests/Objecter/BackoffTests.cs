using System.Collections.Concurrent;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

/// <summary>An OSD that has no room for requests that must wait refuses them: they come again later, and in order.</summary>
public sealed class BackoffTests
{
    private static readonly TimeSpan Patience = Hang.Limit;
    private static readonly ObjectId Log = new(FakeCluster.PoolId, "", "log");

    [Fact]
    public async Task A_PG_that_refuses_is_asked_with_one_request_until_it_answers()
    {
        await using FakeCluster cluster = new(osds: 1);
        FakeOsd osd = cluster.Osds[0];
        bool isRefusing = true;
        var refused = new ConcurrentQueue<ulong>(); // The OSD goes on refusing while the test looks.
        osd.Decide = op =>
        {
            if (!isRefusing || !op.Object!.Equals(Log))
            {
                return Fate.Answer;
            }

            refused.Enqueue(op.Id.Sequence);
            return Fate.BackOff;
        };
        var appends = new List<Task> { cluster.Pool.AppendAsync("log", new byte[] { 0 }) };
        await osd.ReceivedAsync(2).WaitAsync(Patience); // Asked again: the client knows.
        appends.AddRange(Enumerable.Range(1, 100).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })));
        await cluster.Pool.WriteFullAsync(OtherPgThanLogs(cluster), new byte[] { 1 }).WaitAsync(Patience);
        await osd.ReceivedAsync(5).WaitAsync(Patience);
        Assert.Single(refused.Distinct());

        isRefusing = false;
        await Task.WhenAll(appends).WaitAsync(Patience);
        Assert.Equal(Enumerable.Range(0, 101).Select(static i => (byte)i), cluster.Objects.DataOf(Log));
    }

    [Fact]
    public async Task A_request_that_is_taken_and_waits_keeps_no_other_object_of_its_PG_waiting()
    {
        await using FakeCluster cluster = new(osds: 1);
        Fate fate = Fate.BackOff;
        cluster.Osds[0].Decide = op => op.Object!.Equals(Log) ? fate : Fate.Answer;
        Task append = cluster.Pool.AppendAsync("log", new byte[] { 0 });
        await cluster.Osds[0].ReceivedAsync(2).WaitAsync(Patience); // Asked again: the client backs off from the PG.
        fate = Fate.Swallow;
        await cluster.Pool.WriteFullAsync(OtherOfLogsPg(cluster), new byte[] { 1 }).WaitAsync(Patience);
        Assert.False(append.IsCompleted);
    }

    [Fact]
    public async Task An_object_that_is_refused_alone_keeps_no_other_waiting()
    {
        await using FakeCluster cluster = new(osds: 1);
        string other = OtherOfLogsPg(cluster);
        Fate refusal = Fate.BackOff;
        cluster.Osds[0].Decide = op => op.Object!.Equals(Log) ? refusal : Fate.Answer;
        Task[] appends = [.. Enumerable.Range(0, 50).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i }))];
        await cluster.Osds[0].ReceivedAsync(51).WaitAsync(Patience); // Asked again: the client backs off from the PG.
        Task write = cluster.Pool.WriteFullAsync(other, new byte[] { 1 });
        refusal = Fate.BackOffFromObject;
        await write.WaitAsync(Patience);
        await cluster.Pool.WriteFullAsync(other, new byte[] { 2 }).WaitAsync(Patience);
        Assert.All(appends, static a => Assert.False(a.IsCompleted));

        refusal = Fate.Answer;
        await Task.WhenAll(appends).WaitAsync(Patience);
        Assert.Equal(Enumerable.Range(0, 50).Select(static i => (byte)i), cluster.Objects.DataOf(Log));
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(0, 1)]
    [InlineData(1, 1)]
    public async Task What_was_on_its_way_does_not_overtake_what_was_refused(int refusedPgs, int refusedObjects)
    {
        await using FakeCluster cluster = new(osds: 1);
        var chance = new Random(3);
        cluster.Osds[0].Decide = _ =>
        {
            int drawn = chance.Next(20);
            return drawn < refusedPgs ? Fate.BackOff : drawn < refusedPgs + refusedObjects ? Fate.BackOffFromObject : Fate.Answer;
        };
        Task[] appends = [.. Enumerable.Range(0, 200).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i }))];
        await Task.WhenAll(appends).WaitAsync(Patience);
        Assert.Equal(Enumerable.Range(0, 200).Select(static i => (byte)i), cluster.Objects.DataOf(Log));
    }

    [Fact]
    public async Task What_was_given_up_keeps_nobody_waiting()
    {
        await using FakeCluster cluster = new(osds: 1);
        bool isRefusing = true;
        cluster.Osds[0].Decide = _ => isRefusing ? Fate.BackOff : Fate.Answer;
        using var cancel = new CancellationTokenSource();
        Task first = cluster.Pool.AppendAsync("log", new byte[] { 0 }, cancel.Token);
        await cluster.Osds[0].ReceivedAsync(2).WaitAsync(Patience);
        Task second = cluster.Pool.AppendAsync("log", new byte[] { 1 });
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => first);
        isRefusing = false;
        await second.WaitAsync(Patience);
        Assert.Equal([1], cluster.Objects.DataOf(Log));
    }

    private static string OtherPgThanLogs(FakeCluster cluster) => Enumerable.Range(0, 100).Select(static i => $"o{i}")
        .First(name => IsOtherPgThanLogs(cluster, name));

    private static string OtherOfLogsPg(FakeCluster cluster) =>
        Enumerable.Range(0, 100).Select(static i => $"o{i}").First(name => !IsOtherPgThanLogs(cluster, name));

    private static bool IsOtherPgThanLogs(FakeCluster cluster, string name) =>
        cluster.Map.ObjectToPg(FakeCluster.PoolId, "", name) != cluster.Map.ObjectToPg(FakeCluster.PoolId, "", "log");
}
