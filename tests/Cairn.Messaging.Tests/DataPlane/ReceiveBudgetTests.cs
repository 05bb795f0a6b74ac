using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class ReceiveBudgetTests
{
    private static readonly TimeSpan Patience = Hang.Limit;

    [Fact]
    public void Who_holds_on_to_all_it_gets_leaves_room_for_others()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        int[] held = [.. Enumerable.Range(0, 5).Select(_ => TakeAll(budget.NewShare()))];
        Assert.Equal([600, 200, 67, 22, 8], held);
    }

    [Fact]
    public async Task Who_waits_for_its_own_keeps_nobody_else_waiting()
    {
        ReceiveBudget budget = new(100, 10, TimeProvider.System);
        ReceiveShare greedy = budget.NewShare();
        Assert.True(greedy.TryAcquire(60));
        using CancellationTokenSource gone = new();
        Task more = greedy.AcquireAsync(90, 0, gone.Token).AsTask();
        Assert.False(more.IsCompleted);
        Assert.True(budget.NewShare().TryAcquire(10));
        await gone.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => more);
        greedy.Release(60);
        Assert.Equal((10, 1), (budget.Bytes, budget.Count));
    }

    [Fact]
    public async Task Who_waits_for_room_gets_it_in_turn()
    {
        ReceiveBudget budget = new(100, 10, TimeProvider.System);
        ReceiveShare first = budget.NewShare();
        Assert.True(first.TryAcquire(100));
        Assert.True(budget.NewShare().TryAcquire(100));
        Task second = budget.NewShare().AcquireAsync(100, 0, CancellationToken.None).AsTask();
        Task third = budget.NewShare().AcquireAsync(1, 0, CancellationToken.None).AsTask();
        Assert.True(budget.IsWaitedFor);
        first.Release(100);
        await second.WaitAsync(Patience);
        Assert.False(third.IsCompleted);
    }

    [Fact]
    public void What_a_client_announces_takes_no_room_from_others_before_it_came()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        ReceiveShare silent = budget.NewShare();
        Assert.True(silent.TryAcquire(600, awaited: 600));
        Assert.False(silent.TryAcquire(600, awaited: 600)); // It can't have more under way than it could hold.
        Assert.Equal(0, budget.Bytes);
        Assert.Equal(600, TakeAll(budget.NewShare()));
        silent.Release(600, awaited: 600);
        Assert.Equal(600, budget.Bytes);
    }

    [Fact]
    public void However_large_the_one_request_of_a_client_is_others_have_room()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        ReceiveShare giant = budget.NewShare();
        Assert.True(giant.TryAcquire(5000));
        Assert.Equal(200, TakeAll(budget.NewShare()));
        Assert.False(giant.TryAcquire(1));
        giant.Release(5000);
        Assert.Equal(200, budget.Bytes);
    }

    [Fact]
    public void All_connections_of_an_entity_have_one_share()
    {
        ReceiveBudget budget = new(900, 900, TimeProvider.System);
        Assert.Same(budget.ShareOf(new(EntityName.Client("a"))), budget.ShareOf(new(EntityName.Client("a"))));
        Assert.NotSame(budget.ShareOf(new(EntityName.Client("a"))), budget.ShareOf(new(EntityName.Client("b"))));
        Assert.NotSame(budget.ShareOf(new(EntityName.Client("a"))), budget.ShareOf(new(EntityName.Client("a"), Generation: 1)));
    }

    /// <summary>
    /// Half of the budget may be held for as long as a PG can't serve: a request for more than the other half must not wait for that.
    /// </summary>
    [Fact]
    public void A_large_request_needs_no_more_than_half_of_the_budget()
    {
        ReceiveShare share = new ReceiveBudget(100, 10, TimeProvider.System).NewShare();
        Assert.True(share.TryAcquire(50));
        Assert.True(share.TryAcquire(90));
        Assert.False(share.TryAcquire(1));
    }

    private static int TakeAll(ReceiveShare share)
    {
        int taken = 0;
        while (share.TryAcquire(1))
        {
            taken++;
        }

        return taken;
    }
}
