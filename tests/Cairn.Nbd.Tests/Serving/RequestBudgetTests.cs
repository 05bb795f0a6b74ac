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
}
