using System.Collections.Concurrent;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

/// <summary>
/// An OSD with no capacity to queue blocked requests rejects them. The client resends them later, in order.
/// </summary>
public sealed class BackoffTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;
    private static readonly ObjectId Log = new(FakeCluster.PoolId, "", "log");

    [Fact]
    public async Task A_PG_under_backoff_is_retried_with_a_single_request_until_it_replies()
    {
        await using FakeCluster cluster = new(osds: 1);
        FakeOsd osd = cluster.Osds[0];
        bool isRefusing = true;
        var refused = new ConcurrentQueue<ulong>(); // The OSD keeps adding to this while the test reads it.
        osd.ChooseAction = op =>
        {
            if (!isRefusing || !op.Object!.Equals(Log))
            {
                return FakeOsdAction.Reply;
            }

            refused.Enqueue(op.Id.Sequence);
            return FakeOsdAction.BackOff;
        };
        var appends = new List<Task> { cluster.Pool.AppendAsync("log", new byte[] { 0 }) };

        // The retry shows that the client has received the backoff.
        await osd.WaitForRequestsAsync(2).WaitAsync(WaitTimeout);
        appends.AddRange(Enumerable.Range(1, 100).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })));
        await cluster.Pool.WriteFullAsync(FindNameInOtherPg(cluster), new byte[] { 1 }).WaitAsync(WaitTimeout);
        await osd.WaitForRequestsAsync(5).WaitAsync(WaitTimeout);
        Assert.Single(refused.Distinct());

        isRefusing = false;
        await Task.WhenAll(appends).WaitAsync(WaitTimeout);
        Assert.Equal(Enumerable.Range(0, 101).Select(static i => (byte)i), cluster.Objects.GetData(Log));
    }

    [Fact]
    public async Task An_accepted_but_blocked_request_does_not_block_other_objects_of_its_PG()
    {
        await using FakeCluster cluster = new(osds: 1);
        FakeOsdAction fate = FakeOsdAction.BackOff;
        cluster.Osds[0].ChooseAction = op => op.Object!.Equals(Log) ? fate : FakeOsdAction.Reply;
        Task append = cluster.Pool.AppendAsync("log", new byte[] { 0 });

        // The retry shows that the client is backing off from the PG.
        await cluster.Osds[0].WaitForRequestsAsync(2).WaitAsync(WaitTimeout);
        fate = FakeOsdAction.Ignore;
        await cluster.Pool.WriteFullAsync(FindNameInSamePg(cluster), new byte[] { 1 }).WaitAsync(WaitTimeout);
        Assert.False(append.IsCompleted);
    }

    [Fact]
    public async Task A_backoff_for_one_object_does_not_block_others()
    {
        await using FakeCluster cluster = new(osds: 1);
        string other = FindNameInSamePg(cluster);
        FakeOsdAction refusal = FakeOsdAction.BackOff;
        cluster.Osds[0].ChooseAction = op => op.Object!.Equals(Log) ? refusal : FakeOsdAction.Reply;
        Task[] appends =
        [
            .. Enumerable.Range(0, 50).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })),
        ];
        // The retry shows that the client is backing off from the PG.
        await cluster.Osds[0].WaitForRequestsAsync(51).WaitAsync(WaitTimeout);
        Task write = cluster.Pool.WriteFullAsync(other, new byte[] { 1 });
        refusal = FakeOsdAction.BackOffFromObject;
        await write.WaitAsync(WaitTimeout);
        await cluster.Pool.WriteFullAsync(other, new byte[] { 2 }).WaitAsync(WaitTimeout);
        Assert.All(appends, static a => Assert.False(a.IsCompleted));

        refusal = FakeOsdAction.Reply;
        await Task.WhenAll(appends).WaitAsync(WaitTimeout);
        Assert.Equal(Enumerable.Range(0, 50).Select(static i => (byte)i), cluster.Objects.GetData(Log));
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(0, 1)]
    [InlineData(1, 1)]
    public async Task Requests_in_flight_do_not_overtake_rejected_ones(int refusedPgs, int refusedObjects)
    {
        await using FakeCluster cluster = new(osds: 1);
        var random = new Random(3);
        cluster.Osds[0].ChooseAction = _ =>
        {
            int drawn = random.Next(20);
            if (drawn < refusedPgs)
            {
                return FakeOsdAction.BackOff;
            }

            return drawn < refusedPgs + refusedObjects ? FakeOsdAction.BackOffFromObject : FakeOsdAction.Reply;
        };
        Task[] appends =
        [
            .. Enumerable.Range(0, 200).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })),
        ];
        await Task.WhenAll(appends).WaitAsync(WaitTimeout);
        Assert.Equal(Enumerable.Range(0, 200).Select(static i => (byte)i), cluster.Objects.GetData(Log));
    }

    [Fact]
    public async Task A_canceled_request_does_not_block_later_ones()
    {
        await using FakeCluster cluster = new(osds: 1);
        bool isRefusing = true;
        cluster.Osds[0].ChooseAction = _ => isRefusing ? FakeOsdAction.BackOff : FakeOsdAction.Reply;
        using var cancel = new CancellationTokenSource();
        Task first = cluster.Pool.AppendAsync("log", new byte[] { 0 }, cancel.Token);
        await cluster.Osds[0].WaitForRequestsAsync(2).WaitAsync(WaitTimeout);
        Task second = cluster.Pool.AppendAsync("log", new byte[] { 1 });
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => first);
        isRefusing = false;
        await second.WaitAsync(WaitTimeout);
        Assert.Equal([1], cluster.Objects.GetData(Log));
    }

    private static string FindNameInOtherPg(FakeCluster cluster) =>
        Enumerable.Range(0, 100).Select(static i => $"o{i}").First(name => IsInOtherPg(cluster, name));

    private static string FindNameInSamePg(FakeCluster cluster) =>
        Enumerable.Range(0, 100).Select(static i => $"o{i}").First(name => !IsInOtherPg(cluster, name));

    private static bool IsInOtherPg(FakeCluster cluster, string name) =>
        cluster.Map.ObjectToPg(FakeCluster.PoolId, "", name) != cluster.Map.ObjectToPg(FakeCluster.PoolId, "", "log");
}
