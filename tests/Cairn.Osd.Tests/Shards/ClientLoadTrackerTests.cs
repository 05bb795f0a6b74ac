using Cairn.Common;
using Cairn.Maps.Stats;
using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class ClientLoadTrackerTests
{
    private static readonly EntityName Busy = EntityName.Client("busy");
    private static readonly EntityName[] Many =
    [
        .. Enumerable.Range(0, 10_000).Select(static i => EntityName.Client($"c{i}")),
    ];

    private readonly ClientLoadTracker _counts = new(nowMs: 0);

    [Fact]
    public void Rates_cover_the_last_five_seconds()
    {
        for (int second = 1; second <= 8; second++)
        {
            _counts.Add(Busy, "10.0.0.1", pool: 1, isWrite: second != 8, bytes: 1000 * second, latencyUs: 2000);
            _counts.Tick(1000 * second);
        }

        ClientLoad load = Assert.Single(ClientLoadAggregator.GetTopClients(_counts.Rates, 10));
        Assert.Equal(("client.busy", "10.0.0.1", 1L), (load.Client, load.Host, load.Pool));
        Assert.Equal((4000 + 5000 + 6000 + 7000) / 5.0, load.WriteBytes, 6);
        Assert.Equal(8000 / 5.0, load.ReadBytes, 6);
        Assert.Equal(0.002, load.WriteSeconds / load.WriteOps, 6);
    }

    [Fact]
    public void The_table_stays_bounded_and_the_sums_stay_exact_with_ten_thousand_clients()
    {
        CountMany();
        _counts.Tick(1000);

        Assert.InRange(_counts.Rates.Count(), 1, ClientLoadTracker.MaxClients + 2);
        IReadOnlyList<ClientLoad> reported = ClientLoadAggregator.GetTopClients(_counts.Rates, 3);
        Assert.Equal(3 + 2, reported.Count);
        Assert.Equal(("client.busy", 10_000.0), (reported[0].Client, reported[0].WriteOps));
        Assert.Equal(5000, reported.Where(static l => l.Pool == 2).Sum(static l => l.ReadOps));
    }

    [Fact]
    public void Counting_allocates_nothing()
    {
        CountMany();
        _counts.Tick(1000);

        long before = GC.GetAllocatedBytesForCurrentThread();
        CountMany();
        Assert.Equal(before, GC.GetAllocatedBytesForCurrentThread());
    }

    private void CountMany()
    {
        for (int i = 0; i < Many.Length; i++)
        {
            _counts.Add(Many[i], "10.0.0.2", pool: 1 + (i % 2), isWrite: false, bytes: 10, latencyUs: 50);
            _counts.Add(Busy, "10.0.0.1", pool: 1, isWrite: true, bytes: 10, latencyUs: 50);
        }
    }
}
