using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class ReceiveBudgetTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;

    [Fact]
    public void A_client_that_never_releases_its_budget_leaves_some_for_others()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        int[] held = [.. Enumerable.Range(0, 5).Select(_ => AcquireAll(budget.CreateClientBudget()))];
        Assert.Equal([600, 200, 67, 22, 8], held);
    }

    [Fact]
    public async Task A_client_waiting_on_its_own_limit_does_not_block_others()
    {
        ReceiveBudget budget = new(100, 10, TimeProvider.System);
        ClientReceiveBudget greedy = budget.CreateClientBudget();
        Assert.True(greedy.TryAcquire(60));
        using CancellationTokenSource cancellation = new();
        Task more = greedy.AcquireAsync(90, 0, cancellation.Token).AsTask();
        Assert.False(more.IsCompleted);
        Assert.True(budget.CreateClientBudget().TryAcquire(10));
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => more);
        greedy.Release(60);
        Assert.Equal((10, 1), (budget.Bytes, budget.Count));
    }

    [Fact]
    public async Task Waiting_requests_are_admitted_in_order()
    {
        ReceiveBudget budget = new(100, 10, TimeProvider.System);
        ClientReceiveBudget first = budget.CreateClientBudget();
        Assert.True(first.TryAcquire(100));
        Assert.True(budget.CreateClientBudget().TryAcquire(100));
        Task second = budget.CreateClientBudget().AcquireAsync(100, 0, CancellationToken.None).AsTask();
        Task third = budget.CreateClientBudget().AcquireAsync(1, 0, CancellationToken.None).AsTask();
        Assert.True(budget.HasWaiters);
        first.Release(100);
        await second.WaitAsync(WaitTimeout);
        Assert.False(third.IsCompleted);
    }

    [Fact]
    public void Announced_bytes_do_not_count_against_others_until_they_arrive()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        ClientReceiveBudget silent = budget.CreateClientBudget();
        Assert.True(silent.TryAcquire(600, pendingBytes: 600));
        Assert.False(silent.TryAcquire(600, pendingBytes: 600)); // It cannot have more in flight than it could hold.
        Assert.Equal(0, budget.Bytes);
        Assert.Equal(600, AcquireAll(budget.CreateClientBudget()));
        silent.Release(600, pendingBytes: 600);
        Assert.Equal(600, budget.Bytes);
    }

    [Fact]
    public void One_oversized_request_leaves_budget_for_other_clients()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        ClientReceiveBudget giant = budget.CreateClientBudget();
        Assert.True(giant.TryAcquire(5000));
        Assert.Equal(200, AcquireAll(budget.CreateClientBudget()));
        Assert.False(giant.TryAcquire(1));
        giant.Release(5000);
        Assert.Equal(200, budget.Bytes);
    }

    [Fact]
    public void All_connections_of_an_entity_use_one_share()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        Assert.Same(
            budget.GetClientBudget(new(EntityName.Client("a"))),
            budget.GetClientBudget(new(EntityName.Client("a")))
        );
        Assert.NotSame(
            budget.GetClientBudget(new(EntityName.Client("a"))),
            budget.GetClientBudget(new(EntityName.Client("b")))
        );
        Assert.NotSame(
            budget.GetClientBudget(new(EntityName.Client("a"))),
            budget.GetClientBudget(new(EntityName.Client("a"), Generation: 1))
        );
    }

    /// <summary>
    /// Half of the budget may be held for as long as a PG is unavailable. A request larger than the other half must not
    /// wait for that.
    /// </summary>
    [Fact]
    public void A_large_request_needs_no_more_than_half_of_the_budget_to_be_free()
    {
        ClientReceiveBudget share = new ReceiveBudget(100, 10, TimeProvider.System).CreateClientBudget();
        Assert.True(share.TryAcquire(50));
        Assert.True(share.TryAcquire(90));
        Assert.False(share.TryAcquire(1));
    }

    private static int AcquireAll(ClientReceiveBudget share)
    {
        int taken = 0;
        while (share.TryAcquire(1))
        {
            taken++;
        }

        return taken;
    }
}
