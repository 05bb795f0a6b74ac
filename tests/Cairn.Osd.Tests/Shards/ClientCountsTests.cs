using Cairn.Common;
using Cairn.Maps.Stats;
using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class ClientCountsTests
{
    private static readonly EntityName s_busy = EntityName.Client("busy");
    private static readonly EntityName[] s_many = [.. Enumerable.Range(0, 10_000).Select(static i => EntityName.Client($"c{i}"))];

    private readonly ClientCounts _counts = new(nowMs: 0);

    [Fact]
    public void Rates_are_those_of_the_last_five_seconds()
    {
        for (int second = 1; second <= 8; second++)
        {
            _counts.Add(s_busy, "10.0.0.1", pool: 1, isWrite: second != 8, bytes: 1000 * second, tookUs: 2000);
            _counts.Tick(1000 * second);
        }

        ClientLoad load = Assert.Single(LoadSums.Busiest(_counts.Rates, 10));
        Assert.Equal(("client.busy", "10.0.0.1", 1L), (load.Client, load.Host, load.Pool));
        Assert.Equal((4000 + 5000 + 6000 + 7000) / 5.0, load.WriteBytes, 6);
        Assert.Equal(8000 / 5.0, load.ReadBytes, 6);
        Assert.Equal(0.002, load.WriteSeconds / load.WriteOps, 6);
    }

    [Fact]
    public void Ten_thousand_clients_take_a_bounded_table_and_the_sums_stay_exact()
    {
        CountMany();
        _counts.Tick(1000);

        Assert.InRange(_counts.Rates.Count(), 1, ClientCounts.ClientsMax + 2);
        IReadOnlyList<ClientLoad> told = LoadSums.Busiest(_counts.Rates, 3);
        Assert.Equal(3 + 2, told.Count);
        Assert.Equal(("client.busy", 10_000.0), (told[0].Client, told[0].WriteOps));
        Assert.Equal(5000, told.Where(static l => l.Pool == 2).Sum(static l => l.ReadOps));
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
        for (int i = 0; i < s_many.Length; i++)
        {
            _counts.Add(s_many[i], "10.0.0.2", pool: 1 + (i % 2), isWrite: false, bytes: 10, tookUs: 50);
            _counts.Add(s_busy, "10.0.0.1", pool: 1, isWrite: true, bytes: 10, tookUs: 50);
        }
    }
}
