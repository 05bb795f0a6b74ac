using Cairn.Common;
using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class FairClientQueueTests
{
    private static readonly EntityName Greedy = EntityName.Client("greedy");
    private static readonly EntityName Modest = EntityName.Client("modest");

    private readonly FairClientQueue<int> _queue = new();

    [Fact]
    public void A_single_client_never_waits()
    {
        _queue.TryAdmit(Modest, 0, nowUs: 0);
        _queue.TryAdmit(Greedy, 0, nowUs: 0);
        _queue.Charge(Greedy, 0, 10_000_000);
        Assert.All(Enumerable.Range(0, 1000), i => Assert.True(_queue.TryAdmit(Greedy, i, nowUs: 2_000_000)));
    }

    [Fact]
    public void A_single_request_does_not_wait_behind_a_flood_and_the_flood_stays_in_order()
    {
        _queue.TryAdmit(Modest, -1, nowUs: 0);
        List<int> admitted = [.. Enumerable.Range(0, 1000).Where(i => _queue.TryAdmit(Greedy, i, nowUs: 0))];
        Assert.InRange(admitted.Count, 1, 50);
        Assert.True(_queue.TryAdmit(Modest, -1, nowUs: 0));
        Assert.False(_queue.TryDequeue(0, out _));
        while (_queue.HasWaiting)
        {
            Assert.True(_queue.NextAtUs <= 0);
            _queue.BeginRound();
            while (_queue.TryDequeue(0, out int next))
            {
                admitted.Add(next);
            }
        }

        Assert.Equal(Enumerable.Range(0, 1000), admitted);
    }

    [Fact]
    public void Only_the_client_with_an_expensive_request_is_paused()
    {
        _queue.TryAdmit(Modest, 0, nowUs: 0);
        _queue.TryAdmit(Greedy, 1, nowUs: 0);
        _queue.Charge(Greedy, 0, 20_000);
        Assert.False(_queue.TryAdmit(Greedy, 2, nowUs: 20_000));
        Assert.True(_queue.TryAdmit(Modest, 3, nowUs: 20_000));
        Assert.InRange(_queue.NextAtUs, 60_000, 80_000);
        Assert.False(_queue.TryDequeue(_queue.NextAtUs - 1, out _));
        Assert.True(_queue.TryDequeue(_queue.NextAtUs, out int next) && next == 2);
    }
}
