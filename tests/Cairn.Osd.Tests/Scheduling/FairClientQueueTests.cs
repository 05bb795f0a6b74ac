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

    /// <summary>Each large request takes 10 ms, so the greedy client could complete 100 per second.</summary>
    /// <param name="modestLatencyUs">The time for which the other client waits in each 10 ms.</param>
    [Theory]
    [InlineData(100, 95, 100)]
    [InlineData(10_000, 8, 20)]
    public void A_dominant_client_leaves_the_disk_idle_only_for_a_client_that_keeps_waiting(
        long modestLatencyUs,
        int minPerSecond,
        int maxPerSecond
    )
    {
        RunLargeRequests(fromSecond: 0, modestLatencyUs);
        Assert.InRange(RunLargeRequests(fromSecond: 1, modestLatencyUs), minPerSecond, maxPerSecond);

        RunLargeRequests(fromSecond: 2, modestLatencyUs: 100);
        Assert.InRange(RunLargeRequests(fromSecond: 3, modestLatencyUs: 100), 95, 100);
    }

    [Fact]
    public void A_flood_of_requests_that_are_answered_at_once_is_slowed_down_for_a_client_that_keeps_waiting()
    {
        const long StepUs = 100;
        const int RequestsPerStep = 10;
        int startedInLastSecond = 0;
        for (long nowUs = 0; nowUs < 2_000_000; nowUs += StepUs)
        {
            _queue.BeginRound();
            if (nowUs % 1000 == 0)
            {
                _queue.TryAdmit(Modest, 0, nowUs);
                _queue.OnCompleted(Modest, bytes: 0, nowUs - 1000, nowUs);
            }

            for (int i = 0; i < RequestsPerStep; i++)
            {
                bool hasStarted = _queue.HasWaiting
                    ? _queue.TryDequeue(nowUs, out _)
                    : _queue.TryAdmit(Greedy, 0, nowUs);
                if (hasStarted && nowUs >= 1_000_000)
                {
                    startedInLastSecond++;
                }
            }
        }

        Assert.InRange(startedInLastSecond, 10_000, 20_000);
    }

    [Fact]
    public void Only_a_dominant_client_has_its_window_reduced()
    {
        const long StepUs = 10_000;
        const long EndUs = 100 * StepUs;
        for (long nowUs = 0; nowUs < EndUs; nowUs += StepUs)
        {
            _queue.OnCompleted(Greedy, bytes: 64 << 10, nowUs, nowUs + StepUs);
            _queue.OnCompleted(Modest, bytes: 0, nowUs, nowUs + StepUs);
        }

        _queue.TryAdmit(Greedy, 0, EndUs);
        Assert.Equal(20, CountStarted(Modest));
        Assert.Equal(2, CountStarted(Greedy));

        int CountStarted(Credential client)
        {
            int count = 0;
            while (count < 20 && _queue.TryAdmit(client, 4096, EndUs))
            {
                _queue.AddToWindow(client, 4096, EndUs);
                count++;
            }

            return count;
        }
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

    [Fact]
    public void Idle_clients_are_forgotten_but_not_one_that_waits()
    {
        for (int i = 0; i < 1000; i++)
        {
            _queue.TryAdmit(new Credential(EntityName.Client($"node{i}")), 0, nowUs: 0);
        }

        _hasRoom = false;
        _queue.TryAdmit(Greedy, 0, nowUs: 0);
        _queue.TryAdmit(Modest, 0, nowUs: 0);
        for (int second = 0; second < 60; second++)
        {
            _queue.AgeRecentRequests();
        }

        Assert.Equal(2, _queue.ClientCount);
    }

    /// <summary>Runs both clients for a second, and returns the number of the greedy one's requests that start.</summary>
    private int RunLargeRequests(int fromSecond, long modestLatencyUs)
    {
        const int LargeBytes = 4 << 20;
        const long StepUs = 10_000;
        int started = 0;
        for (int step = 0; step < 100; step++)
        {
            long nowUs = (fromSecond * 1_000_000L) + (step * StepUs);
            _queue.BeginRound();
            Assert.True(_queue.TryAdmit(Modest, 0, nowUs));

            bool hasStarted = _queue.HasWaiting
                ? _queue.TryDequeue(nowUs, out _)
                : _queue.TryAdmit(Greedy, LargeBytes, nowUs);
            _queue.OnCompleted(Modest, bytes: 0, nowUs, nowUs + modestLatencyUs);
            if (hasStarted)
            {
                _queue.OnCompleted(Greedy, LargeBytes, nowUs, nowUs + StepUs);
                started++;
            }
        }

        return started;
    }
}
