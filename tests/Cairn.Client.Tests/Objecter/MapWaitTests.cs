using Cairn.Client.Tests.Fakes;

namespace Cairn.Client.Tests.Objecter;

/// <summary>These tests measure memory, so no other test may run concurrently.</summary>
[CollectionDefinition(nameof(MapWaitTests), DisableParallelization = true)]
[Collection(nameof(MapWaitTests))]
public class MapWaitTests
{
    [Fact]
    public async Task Canceled_map_waits_do_not_leak_memory()
    {
        const int Waits = 20_000;
        await using FakeCluster cluster = new();
        using CancellationTokenSource over = new();
        await over.CancelAsync();
        long before = GC.GetTotalMemory(forceFullCollection: true);
        for (int i = 0; i < Waits; i++)
        {
            Task wait = cluster.Objecter.WaitForMapAsync(cluster.Map.Epoch.Next, over.Token);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => wait);
        }

        Assert.InRange(GC.GetTotalMemory(forceFullCollection: true) - before, long.MinValue, 50 * Waits);
    }
}
