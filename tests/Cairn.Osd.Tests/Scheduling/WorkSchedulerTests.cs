using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class WorkSchedulerTests
{
    private const long Second = 1_000_000;
    private const long BusyForUs = 250_000;

    [Fact]
    public void Work_of_one_class_keeps_its_order()
    {
        WorkScheduler<string> scheduler = CreateScheduler<string>();
        scheduler.Enqueue(WorkClass.Client, 1, "a", 0);
        scheduler.Enqueue(WorkClass.Client, 50, "b", 0);
        scheduler.Enqueue(WorkClass.Client, 1, "c", 0);

        Assert.Equal(["a", "b", "c"], DequeueAll(scheduler, 0));
    }

    [Fact]
    public void An_item_can_be_removed_out_of_order_and_the_rest_stays_in_order()
    {
        WorkScheduler<string> scheduler = CreateScheduler<string>();
        foreach (string work in (string[])["a", "b", "c", "b"])
        {
            scheduler.Enqueue(WorkClass.Recovery, 1, work, 0);
        }

        Assert.False(scheduler.TryRemove(WorkClass.Recovery, static w => w == "d", out _));
        Assert.True(scheduler.TryRemove(WorkClass.Recovery, static w => w == "b", out string taken));
        Assert.Equal(("b", 3), (taken, scheduler.Count));
        Assert.Equal(["a", "c", "b"], DequeueAll(scheduler, 0));
    }

    [Fact]
    public void Classes_share_capacity_by_weight()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(client: new(0, 3, 0), recovery: new(0, 1, 0));
        Fill(scheduler, WorkClass.Client, 400, cost: 1);
        Fill(scheduler, WorkClass.Recovery, 400, cost: 1);

        var taken = Dequeue(scheduler, 400, nowUs: 0);

        Assert.InRange(taken.Count(c => c == WorkClass.Client), 299, 301);
    }

    [Fact]
    public void Shares_can_change_while_work_is_queued()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(client: new(0, 3, 0), recovery: new(0, 1, 1));
        Fill(scheduler, WorkClass.Client, 400, cost: 1);
        Fill(scheduler, WorkClass.Recovery, 400, cost: 1);

        // One per second.
        Assert.InRange(Dequeue(scheduler, 100, nowUs: 0).Count(static c => c == WorkClass.Recovery), 0, 1);

        scheduler.SetShares(
            new Dictionary<WorkClass, QosParameters>
            {
                [WorkClass.Client] = new(0, 1, 0),
                [WorkClass.Recovery] = new(0, 1, 0),
            }
        );
        Assert.InRange(Dequeue(scheduler, 200, nowUs: 0).Count(static c => c == WorkClass.Recovery), 90, 200);
    }

    [Fact]
    public void Large_work_is_charged_by_its_cost()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(client: new(0, 1, 0), recovery: new(0, 1, 0));
        Fill(scheduler, WorkClass.Client, 400, cost: 1);
        Fill(scheduler, WorkClass.Recovery, 400, cost: 10);

        var taken = Dequeue(scheduler, 220, nowUs: 0);

        Assert.InRange(taken.Count(c => c == WorkClass.Recovery), 19, 21);
    }

    [Fact]
    public void A_reservation_is_honored_regardless_of_weights()
    {
        // Recovery is guaranteed 100 units per second. By weight alone, it would get a thousandth of the 1,000
        // processed per second.
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(
            client: new(0, 1000, 0),
            recovery: new(100, 1, 0)
        );
        Fill(scheduler, WorkClass.Client, 5000, cost: 1);
        Fill(scheduler, WorkClass.Recovery, 5000, cost: 1);

        int recovered = 0;
        for (long now = 0; now < 2 * Second; now += 1000)
        {
            recovered += Dequeue(scheduler, 1, now).Count(c => c == WorkClass.Recovery);
        }

        Assert.InRange(recovered, 195, 210);
    }

    [Fact]
    public void Work_served_by_weight_does_not_count_against_the_reservation()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(
            client: new(0, 1000, 0),
            recovery: new(100, 1, 0)
        );
        Fill(scheduler, WorkClass.Recovery, 5000, cost: 1);
        Assert.Equal(1000, Dequeue(scheduler, 1000, nowUs: 0).Count); // No other class has work.

        Fill(scheduler, WorkClass.Client, 5000, cost: 1, nowUs: 1000);
        int recovered = 0;
        for (long now = 1000; now < Second; now += 1000)
        {
            recovered += Dequeue(scheduler, 1, now).Count(c => c == WorkClass.Recovery);
        }

        Assert.InRange(recovered, 95, 110);
    }

    [Fact]
    public void A_limit_applies_while_clients_are_busy()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(client: new(0, 1, 0), recovery: new(0, 1, 100));
        Fill(scheduler, WorkClass.Recovery, 5000, cost: 1);

        int recovered = 0;
        for (long now = 0; now < Second; now += 1000)
        {
            scheduler.Charge(WorkClass.Client, 1, now);
            recovered += DequeueAll(scheduler, now).Count;
        }

        Assert.InRange(recovered, 99, 102);
    }

    [Fact]
    public void A_class_can_be_restricted_to_a_fraction_of_its_limit()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(client: new(0, 1, 0), recovery: new(0, 1, 100));
        Fill(scheduler, WorkClass.Recovery, 5000, cost: 1);
        scheduler.SetLimitFactor(WorkClass.Recovery, 0.2);

        int recovered = 0;
        for (long now = 0; now < Second; now += 1000)
        {
            scheduler.Charge(WorkClass.Client, 1, now);
            recovered += DequeueAll(scheduler, now).Count;
        }

        Assert.InRange(recovered, 20, 22);
    }

    /// <summary>
    /// Otherwise, after a minute at a hundredth of its limit, recovery would stay that slow for minutes.
    /// </summary>
    [Fact]
    public void A_class_is_not_penalized_for_having_exceeded_its_limit()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(
            client: new(0, 1, 0),
            recovery: new(10, 1, 100)
        );
        Fill(scheduler, WorkClass.Recovery, 5000, cost: 1);
        scheduler.SetLimitFactor(WorkClass.Recovery, 0.01);
        Run(0, 60 * Second);
        scheduler.SetLimitFactor(WorkClass.Recovery, 1);

        Assert.InRange(Run(61 * Second, 62 * Second), 99, 112);

        int Run(long from, long until)
        {
            int recovered = 0;
            for (long now = from; now < until; now += 1000)
            {
                scheduler.Charge(WorkClass.Client, 1, now);
                recovered += DequeueAll(scheduler, now).Count;
            }

            return recovered;
        }
    }

    [Fact]
    public void Limits_do_not_apply_while_clients_are_idle()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(recovery: new(0, 1, 100));
        scheduler.Charge(WorkClass.Client, 1, 0);
        Fill(scheduler, WorkClass.Recovery, 500, cost: 1);
        Assert.Single(DequeueAll(scheduler, 0));

        Assert.Equal(499, DequeueAll(scheduler, BusyForUs).Count);
    }

    [Fact]
    public void The_scheduler_reports_when_the_next_item_is_due()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(recovery: new(0, 1, 100));
        Assert.Null(scheduler.GetNextEligibleTimeUs(0));
        scheduler.Charge(WorkClass.Client, 1, 0);
        Fill(scheduler, WorkClass.Recovery, 2, cost: 1);
        Assert.Single(DequeueAll(scheduler, 0));

        Assert.Equal(10_000, scheduler.GetNextEligibleTimeUs(0)); // 10 ms later.
        Assert.Empty(DequeueAll(scheduler, 9_999));
        Assert.Single(DequeueAll(scheduler, 10_000));
    }

    [Fact]
    public void A_distant_limit_is_rechecked_when_clients_become_idle()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(recovery: new(0, 1, 1));
        scheduler.Charge(WorkClass.Client, 1, 0);
        Fill(scheduler, WorkClass.Recovery, 2, cost: 1);
        DequeueAll(scheduler, 0);

        Assert.Equal(BusyForUs, scheduler.GetNextEligibleTimeUs(0));
    }

    [Fact]
    public void An_idle_class_does_not_accumulate_credit()
    {
        WorkScheduler<WorkClass> scheduler = CreateScheduler<WorkClass>(client: new(0, 1, 0), recovery: new(0, 1, 0));
        Fill(scheduler, WorkClass.Recovery, 1000, cost: 1);
        Dequeue(scheduler, 500, nowUs: 0);

        Fill(scheduler, WorkClass.Client, 1000, cost: 1, nowUs: 10 * Second);
        var taken = Dequeue(scheduler, 100, nowUs: 10 * Second);

        Assert.InRange(taken.Count(c => c == WorkClass.Client), 49, 51);
    }

    private static WorkScheduler<T> CreateScheduler<T>(
        QosParameters? client = null,
        QosParameters? recovery = null,
        QosParameters? scrub = null
    ) =>
        new(
            new Dictionary<WorkClass, QosParameters>
            {
                [WorkClass.Client] = client ?? new(0, 1, 0),
                [WorkClass.Recovery] = recovery ?? new(0, 1, 0),
                [WorkClass.Scrub] = scrub ?? new(0, 1, 0),
            },
            BusyForUs
        );

    private static void Fill(
        WorkScheduler<WorkClass> scheduler,
        WorkClass workClass,
        int count,
        double cost,
        long nowUs = 0
    )
    {
        for (int i = 0; i < count; i++)
        {
            scheduler.Enqueue(workClass, cost, workClass, nowUs);
        }
    }

    private static List<T> Dequeue<T>(WorkScheduler<T> scheduler, int count, long nowUs)
    {
        List<T> taken = [];
        while (taken.Count < count && scheduler.TryDequeue(nowUs, out T work))
        {
            taken.Add(work);
        }

        return taken;
    }

    private static List<T> DequeueAll<T>(WorkScheduler<T> scheduler, long nowUs) =>
        Dequeue(scheduler, int.MaxValue, nowUs);
}
