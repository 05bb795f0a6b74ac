using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Maps;
using Cairn.Osd.Shards;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests.Maps;

public sealed class MapFollowerTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-follower-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    /// <summary>Its sockets are open before it has one, and whoever knew it before its restart speaks to it at once.</summary>
    [Fact]
    public void An_OSD_that_has_no_map_yet_may_be_told_of_one()
    {
        var follower = new MapFollower(
            new OsdId(0), new RecentMaps(), null!, new ShardSet(), null!, static _ => { }, Assert.Fail,
            TimeProvider.System, NullLogger.Instance);
        follower.Want(new Epoch(5));
    }

    [Fact]
    public async Task Only_maps_that_descend_from_the_newest_are_followed_and_a_gap_is_told()
    {
        ObjectStore.Create(_directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), 0), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await ObjectStore.OpenAsync(_directory, new StoreOptions(), CancellationToken.None);
        OsdMap origin = new() { Fsid = Guid.Empty, Epoch = new Epoch(1), Crush = CrushMap.CreateDefault() };
        OsdMap newest = origin.Succeeding(origin);
        OsdMap other = (origin with { Flags = OsdMapFlags.Pause }).Succeeding(origin);
        var history = new RecentMaps();
        history.Start([newest]);
        List<string> gaps = [];
        List<OsdMap> taken = [];
        var follower = new MapFollower(
            new OsdId(0), history, new StoredMap(store), new ShardSet(), null!, view => taken.Add(view.Map), gaps.Add,
            TimeProvider.System, NullLogger.Instance);

        follower.OnMap(other.Succeeding(other));
        Assert.Empty(taken);
        Assert.Null(StoredMap.Read(store));

        OsdMap next = newest.Succeeding(newest);
        follower.OnMap(next);
        Assert.Equal([next], taken);
        Assert.Equal(next, StoredMap.Read(store));
        Assert.Empty(gaps);

        follower.OnMap(next.Succeeding(next) with { Epoch = new Epoch(9) });
        Assert.Contains("between e3 and e9", Assert.Single(gaps), StringComparison.Ordinal);
        Assert.Equal(next, history.Newest);
    }
}
