using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class RequestBudgetTests
{
    private const int Mebibyte = 1 << 20;

    [Fact]
    public void A_stalled_connection_leaves_budget_for_others()
    {
        RequestBudget budget = new(64 * Mebibyte);
        RequestBudget.Share stuck = budget.CreateShare();
        int taken = 0;
        while (stuck.AcquireAsync(Mebibyte).IsCompleted)
        {
            taken++;
        }

        Assert.InRange(taken, 20, 32);
        RequestBudget.Share other = budget.CreateShare();
        Assert.All(Enumerable.Range(0, 10), _ => Assert.True(other.AcquireAsync(Mebibyte).IsCompleted));
    }

    [Fact]
    public async Task Each_connection_may_have_one_request_of_any_size_and_the_next_waits_for_it()
    {
        RequestBudget budget = new(Mebibyte);
        RequestBudget.Share one = budget.CreateShare();
        Assert.True(one.AcquireAsync(32 * Mebibyte).IsCompleted);
        Assert.True(budget.CreateShare().AcquireAsync(32 * Mebibyte).IsCompleted);
        Task next = one.AcquireAsync(4096).AsTask();
        Assert.False(next.IsCompleted);
        one.Release(1, 32 * Mebibyte);
        await next.WaitAsync(Hang.Limit);
    }

    [Fact]
    public void A_client_with_many_connections_gets_at_most_half_and_others_keep_their_queue_depth()
    {
        RequestBudget budget = new(256 * Mebibyte);
        ClientUsage greedy = new();
        int granted = Enumerable
            .Range(0, 100)
            .Count(_ => budget.CreateShare(greedy).AcquireAsync(32 * Mebibyte).IsCompleted);
        Assert.InRange(granted * 32, 32, 256);

        RequestBudget.Share other = budget.CreateShare(new ClientUsage());
        Assert.All(Enumerable.Range(0, 32), _ => Assert.True(other.AcquireAsync(Mebibyte).IsCompleted));
        Assert.True(budget.CreateShare(new ClientUsage()).AcquireAsync(32 * Mebibyte).IsCompleted);
    }

    /// <summary>All virtual machines of a host usually run as the same user.</summary>
    [Fact]
    public void Stalled_connections_do_not_block_another_one_of_the_same_client()
    {
        RequestBudget budget = new(256 * Mebibyte);
        ClientUsage client = new();
        foreach (RequestBudget.Share stalled in Enumerable.Range(0, 50).Select(_ => budget.CreateShare(client)))
        {
            while (stalled.AcquireAsync(Mebibyte).IsCompleted) { }
        }

        Assert.True(budget.CreateShare(client).AcquireAsync(32 * Mebibyte).IsCompleted);
    }

    [Fact]
    public async Task First_requests_are_limited_in_total_and_wait_but_those_of_devices_do_not()
    {
        RequestBudget budget = new(Mebibyte);
        RequestBudget.Share[] shares = [.. Enumerable.Range(0, 100).Select(_ => budget.CreateShare(new ClientUsage()))];
        Task[] requests = [.. shares.Select(static s => s.AcquireAsync(32 * Mebibyte).AsTask())];
        Assert.InRange(requests.Count(static r => r.IsCompleted) * 32L * Mebibyte, 1, RequestBudget.MaxReserveBytes);
        RequestBudget.Share device = budget.CreateShare();
        Assert.True(device.AcquireAsync(32 * Mebibyte).IsCompleted);

        foreach (
            (RequestBudget.Share share, Task request) in shares.Zip(requests).Prepend((device, Task.CompletedTask))
        )
        {
            await request.WaitAsync(Hang.Limit);
            share.Release(1, 32 * Mebibyte);
            Assert.Equal((0L, 0L), (share.Client.Bytes, share.Client.ReserveBytes));
        }
    }
}
