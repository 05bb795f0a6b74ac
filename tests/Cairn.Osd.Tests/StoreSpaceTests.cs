using System.Reflection;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Maps;
using Cairn.Pg.Inputs;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests;

public sealed class StoreSpaceTests
{
    private const long Total = 100L << 30;

    /// <summary>All PGs of the OSD are told each time, and those elsewhere that it has copies of.</summary>
    [Theory]
    [InlineData(0.90, StoreRoom.BackfillFull)]
    [InlineData(0.95, StoreRoom.Full)]
    public void Usage_that_goes_up_and_down_at_a_limit_crosses_it_once(double ratio, StoreRoom beyond)
    {
        IObjectStore store = DispatchProxy.Create<IObjectStore, UsageOnly>();
        RecentMaps maps = new();
        maps.Start(
            [new OsdMap
            {
                Fsid = Guid.Empty,
                Crush = CrushMap.CreateDefault(),
                Epoch = new Epoch(1),
                FullRatio = 0.95,
                BackfillfullRatio = 0.90,
            }]);
        StoreSpace space = new(store, maps, TimeProvider.System, NullLogger.Instance);
        List<StoreRoom> seen = [];
        for (int i = 0; i < 10; i++)
        {
            ((UsageOnly)(object)store).Used = (long)(Total * ratio) + (i % 2 == 0 ? -4096 : 4096);
            seen.Add(space.Room);
        }

        Assert.NotEqual(beyond, seen[0]);
        Assert.All(seen.Skip(1), room => Assert.Equal(beyond, room));
    }

    public class UsageOnly : DispatchProxy
    {
        public long Used { get; set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == "get_Usage" ? new StoreUsage(Total, Used, Used, 1) : throw new NotSupportedException(targetMethod.Name);
    }
}
