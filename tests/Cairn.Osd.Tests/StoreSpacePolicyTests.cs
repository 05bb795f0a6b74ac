using System.Reflection;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Maps;
using Cairn.Pg.Inputs;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Osd.Tests;

public sealed class StoreSpacePolicyTests
{
    private const long Total = 100L << 30;

    /// <summary>Each change notifies all PGs on the OSD, as well as their primaries on other OSDs.</summary>
    [Theory]
    [InlineData(0.90, StoreFullness.BackfillFull)]
    [InlineData(0.95, StoreFullness.Full)]
    public void Usage_that_oscillates_around_a_limit_changes_the_state_only_once(double ratio, StoreFullness beyond)
    {
        IObjectStore store = DispatchProxy.Create<IObjectStore, UsageStub>();
        SharedMapCache maps = new();
        maps.Initialize([
            new OsdMap
            {
                Fsid = Guid.Empty,
                Crush = CrushMap.CreateDefault(),
                Epoch = new Epoch(1),
                FullRatio = 0.95,
                BackfillfullRatio = 0.90,
            },
        ]);
        StoreSpacePolicy space = new(store, maps, new FakeTimeProvider(), NullLogger.Instance);
        List<StoreFullness> seen = [];
        for (int i = 0; i < 10; i++)
        {
            ((UsageStub)(object)store).Used = (long)(Total * ratio) + (i % 2 == 0 ? -4096 : 4096);
            seen.Add(space.Fullness);
        }

        Assert.NotEqual(beyond, seen[0]);
        Assert.All(seen.Skip(1), fullness => Assert.Equal(beyond, fullness));
    }

    [Theory]
    [InlineData(750L << 20, 0.95)]
    [InlineData(750L << 20, 0.99)]
    [InlineData(750L << 20, 0.5)]
    [InlineData(Total, 0.95)]
    public void A_store_of_any_size_reaches_each_state_at_the_reported_ratio(long total, double fullRatio)
    {
        IObjectStore store = DispatchProxy.Create<IObjectStore, UsageStub>();
        var stub = (UsageStub)(object)store;
        stub.Capacity = total;
        SharedMapCache maps = new();
        OsdMap map = new()
        {
            Fsid = Guid.Empty,
            Crush = CrushMap.CreateDefault(),
            Epoch = new Epoch(1),
        };
        maps.Initialize([map with { FullRatio = fullRatio, BackfillfullRatio = fullRatio - 0.05 }]);
        StoreSpacePolicy space = new(store, maps, TimeProvider.System, NullLogger.Instance);
        foreach (StoreFullness state in (StoreFullness[])[StoreFullness.BackfillFull, StoreFullness.Full])
        {
            while (space.Fullness < state)
            {
                stub.Used += total / 10_000;
            }

            Assert.Equal(
                state == StoreFullness.Full ? fullRatio : fullRatio - 0.05,
                space.Usage.UsedRatio,
                tolerance: 0.001
            );
        }

        Assert.True(space.HasSpaceFor(150 << 20, isLogged: true)); // The headroom is still free.
    }

    [Fact]
    public void A_burst_of_writes_does_not_leave_a_store_full_below_the_ratio()
    {
        IObjectStore store = DispatchProxy.Create<IObjectStore, UsageStub>();
        ((UsageStub)(object)store).Used = (long)(Total * 0.95) - (1 << 20);
        SharedMapCache maps = new();
        maps.Initialize([
            new OsdMap
            {
                Fsid = Guid.Empty,
                Crush = CrushMap.CreateDefault(),
                Epoch = new Epoch(1),
                FullRatio = 0.95,
            },
        ]);
        FakeTimeProvider time = new();
        StoreSpacePolicy space = new(store, maps, time, NullLogger.Instance);
        space.AddPendingBytes(2 << 20);
        Assert.True(space.IsFull);
        time.Advance(TimeSpan.FromSeconds(1));
        Assert.False(space.IsFull);
    }

    public class UsageStub : DispatchProxy
    {
        public long Capacity { get; set; } = Total;

        public long Used { get; set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == "get_Usage"
                ? new StoreUsage(Capacity, Used, Used, 1)
                : throw new NotSupportedException(targetMethod.Name);
    }
}
