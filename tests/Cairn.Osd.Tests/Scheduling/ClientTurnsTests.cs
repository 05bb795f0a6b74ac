using Cairn.Common;
using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class ClientTurnsTests
{
    private static readonly EntityName Greedy = EntityName.Client("greedy");
    private static readonly EntityName Modest = EntityName.Client("modest");

    private readonly ClientTurns<int> _turns = new();

    [Fact]
    public void A_client_that_is_alone_never_waits()
    {
        _turns.TryBegin(Modest, 0, nowUs: 0);
        _turns.TryBegin(Greedy, 0, nowUs: 0);
        _turns.Charge(Greedy, 0, 10_000_000);
        Assert.All(Enumerable.Range(0, 1000), i => Assert.True(_turns.TryBegin(Greedy, i, nowUs: 2_000_000)));
    }

    [Fact]
    public void A_single_request_does_not_wait_behind_a_flood_which_is_served_in_order_round_by_round()
    {
        _turns.TryBegin(Modest, -1, nowUs: 0);
        List<int> begun = [.. Enumerable.Range(0, 1000).Where(i => _turns.TryBegin(Greedy, i, nowUs: 0))];
        Assert.InRange(begun.Count, 1, 50);
        Assert.True(_turns.TryBegin(Modest, -1, nowUs: 0));
        Assert.False(_turns.TryTakeNext(0, out _));
        while (_turns.HasWaiting)
        {
            Assert.True(_turns.NextAtUs <= 0);
            _turns.BeginRound();
            while (_turns.TryTakeNext(0, out int next))
            {
                begun.Add(next);
            }
        }

        Assert.Equal(Enumerable.Range(0, 1000), begun);
    }

    [Fact]
    public void A_client_pauses_after_a_request_that_took_long_and_others_do_not()
    {
        _turns.TryBegin(Modest, 0, nowUs: 0);
        _turns.TryBegin(Greedy, 1, nowUs: 0);
        _turns.Charge(Greedy, 0, 20_000);
        Assert.False(_turns.TryBegin(Greedy, 2, nowUs: 20_000));
        Assert.True(_turns.TryBegin(Modest, 3, nowUs: 20_000));
        Assert.InRange(_turns.NextAtUs, 60_000, 80_000);
        Assert.False(_turns.TryTakeNext(_turns.NextAtUs - 1, out _));
        Assert.True(_turns.TryTakeNext(_turns.NextAtUs, out int next) && next == 2);
    }
}
