using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Maps;
using Cairn.Osd.Shards;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests.Maps;

public sealed class MapDistributorTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-follower-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    /// <summary>
    /// An OSD opens its sockets before it has a map, and peers from before its restart contact it immediately.
    /// </summary>
    [Fact]
    public void A_map_can_be_requested_before_the_OSD_has_any_map()
    {
        var follower = new MapDistributor(
            new OsdId(0),
            new SharedMapCache(),
            null!,
            new ShardSet(),
            null!,
            static _ => { },
            Assert.Fail,
            TimeProvider.System,
            NullLogger.Instance
        );
        follower.RequestMap(new Epoch(5));
    }

    [Fact]
    public async Task Only_descendants_of_the_newest_map_are_applied_and_gaps_are_reported()
    {
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), 0),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await ObjectStore.OpenAsync(
            _directory,
            new StoreOptions(),
            CancellationToken.None
        );
        OsdMap origin = new()
        {
            Fsid = Guid.Empty,
            Epoch = new Epoch(1),
            Crush = CrushMap.CreateDefault(),
        };
        OsdMap newest = origin.AsSuccessorOf(origin);
        OsdMap other = (origin with { Flags = OsdMapFlags.Pause }).AsSuccessorOf(origin);
        var history = new SharedMapCache();
        history.Initialize([newest]);
        List<string> gaps = [];
        List<OsdMap> applied = [];
        var follower = new MapDistributor(
            new OsdId(0),
            history,
            new PersistentMapStore(store),
            new ShardSet(),
            null!,
            view => applied.Add(view.Map),
            gaps.Add,
            TimeProvider.System,
            NullLogger.Instance
        );

        follower.OnMap(other.AsSuccessorOf(other));
        Assert.Empty(applied);
        Assert.Null(PersistentMapStore.ReadNewest(store));

        OsdMap next = newest.AsSuccessorOf(newest);
        follower.OnMap(next);
        Assert.Equal([next], applied);
        Assert.Equal(next, PersistentMapStore.ReadNewest(store));
        Assert.Empty(gaps);

        follower.OnMap(next.AsSuccessorOf(next) with { Epoch = new Epoch(9) });
        Assert.Contains("between e3 and e9", Assert.Single(gaps), StringComparison.Ordinal);
        Assert.Equal(next, history.Newest);
    }
}
