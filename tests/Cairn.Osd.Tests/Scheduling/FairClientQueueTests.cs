using Cairn.Common;
using Cairn.Osd.Scheduling;
using Cairn.Security;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class FairClientQueueTests
{
    private static readonly Credential Greedy = new(EntityName.Client("greedy"));
    private static readonly Credential Modest = new(EntityName.Client("modest"));

    /// <summary>Each request is represented by its size in bytes.</summary>
    private readonly FairClientQueue<int> _queue;

    private bool _hasRoom = true;

    public FairClientQueueTests() => _queue = new(canStart: _ => _hasRoom, getBytes: static request => request);

    [Fact]
    public void A_single_client_never_waits()
    {
        _queue.TryAdmit(Modest, 0, nowUs: 0);
        _queue.TryAdmit(Greedy, 0, nowUs: 0);
        _queue.Charge(Greedy, 0, 10_000_000);
        Assert.All(Enumerable.Range(0, 250), i => Assert.True(_queue.TryAdmit(Greedy, i, nowUs: 2_000_000)));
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

    [Fact]
    public void Clients_take_turns_at_a_busy_disk()
    {
        _hasRoom = false;
        for (int i = 0; i < 1000; i++)
        {
            Assert.False(_queue.TryAdmit(Greedy, 1, nowUs: 0));
        }

        Assert.False(_queue.TryAdmit(Modest, 2, nowUs: 0));
        _hasRoom = true;
        Assert.True(_queue.TryDequeue(0, out int first));
        Assert.True(_queue.TryDequeue(0, out int second));
        Assert.Equal((1, 2), (first, second));
    }

    [Fact]
    public void A_full_window_holds_a_client_back_until_a_request_ends_or_seems_stuck()
    {
        const int Large = 4 << 20;
        _queue.TryAdmit(Modest, 0, nowUs: 0);
        ClientWindow.Entry running = _queue.AddToWindow(Greedy, Large, nowUs: 0);
        _queue.AddToWindow(Greedy, Large, nowUs: 0);
        Assert.False(_queue.TryAdmit(Greedy, Large, nowUs: 0));
        Assert.True(_queue.TryAdmit(Modest, 0, nowUs: 0));
        Assert.True(_queue.TryOvertake(Greedy));

        running.Remove();
        Assert.True(_queue.TryDequeue(0, out _));
        _queue.AddToWindow(Greedy, Large, nowUs: 0);
        Assert.False(_queue.TryAdmit(Greedy, Large, nowUs: 400_000));
        Assert.True(_queue.TryDequeue(500_000, out _));
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(1000, true)]
    public void Oversized_requests_are_spaced_out_only_if_another_client_is_busy(int otherRequests, bool isPaused)
    {
        const int Oversized = 16 << 20;
        for (int i = 0; i < otherRequests; i++)
        {
            _queue.TryAdmit(Modest, 0, nowUs: 0);
        }

        _queue.ChargeOversized(Greedy, Oversized, fromUs: 0, toUs: 20_000);
        Assert.True(_queue.TryAdmit(Greedy, 4096, nowUs: 20_000));
        Assert.Equal(!isPaused, _queue.TryAdmit(Greedy, Oversized, nowUs: 20_000));
        Assert.Equal(isPaused, _queue.ListPausedClients(nowUs: 500_000).Contains(Greedy));
    }
}
