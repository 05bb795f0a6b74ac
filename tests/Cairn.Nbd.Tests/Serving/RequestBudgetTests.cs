using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class RequestBudgetTests
{
    private const int Mebibyte = 1 << 20;

    [Fact]
    public void One_that_gets_no_answers_leaves_room_for_others()
    {
        RequestBudget budget = new(64 * Mebibyte);
        RequestBudget.Share stuck = budget.NewShare();
        int taken = 0;
        while (stuck.TakeAsync(Mebibyte).IsCompleted)
        {
            taken++;
        }

        Assert.InRange(taken, 20, 32);
        RequestBudget.Share other = budget.NewShare();
        Assert.All(Enumerable.Range(0, 10), _ => Assert.True(other.TakeAsync(Mebibyte).IsCompleted));
    }

    [Fact]
    public async Task Each_has_one_request_however_large_and_the_next_when_that_is_answered()
    {
        RequestBudget budget = new(Mebibyte);
        RequestBudget.Share one = budget.NewShare();
        Assert.True(one.TakeAsync(32 * Mebibyte).IsCompleted);
        Assert.True(budget.NewShare().TakeAsync(32 * Mebibyte).IsCompleted);
        Task next = one.TakeAsync(4096).AsTask();
        Assert.False(next.IsCompleted);
        one.Return(1, 32 * Mebibyte);
        await next.WaitAsync(Hang.Limit);
    }
}
