using Cairn.Objects;
using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class RecentReadTrackerTests
{
    [Fact]
    public void A_repeated_read_is_detected()
    {
        RecentReadTracker reads = new();
        Assert.All(Enumerable.Range(1, 100), i => Assert.True(reads.TryAdd(new RequestId(7, (ulong)i))));
        Assert.All(Enumerable.Range(1, 100), i => Assert.False(reads.TryAdd(new RequestId(7, (ulong)i))));
        Assert.True(reads.TryAdd(new RequestId(8, 50)), "a read from another client is not a repeat");
    }
}
