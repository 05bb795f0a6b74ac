using Cairn.Admin.Status;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Tests.Watch;

public sealed class EventDeduplicatorTests
{
    [Fact]
    public void Events_from_a_new_leader_whose_clock_is_behind_are_not_suppressed()
    {
        EventDeduplicator shown = new();
        shown.StartNewStream();
        Assert.True(shown.TryAdd(CreateEvent(7, 900_000, "osd.1 down")));
        Assert.True(shown.TryAdd(CreateEvent(8, 900_100, "osd.2 down")));
        shown.StartNewStream();
        Assert.False(shown.TryAdd(CreateEvent(7, 900_000, "osd.1 down")));
        Assert.False(shown.TryAdd(CreateEvent(8, 900_100, "osd.2 down")));
        Assert.True(shown.TryAdd(CreateEvent(8, 900_100, "osd.3 down")));
        Assert.True(shown.TryAdd(CreateEvent(9, 300_000, "osd.1 up")));
    }

    private static ClusterEvent CreateEvent(uint epoch, long unixMs, string message) =>
        new()
        {
            Epoch = epoch,
            UnixMs = unixMs,
            Message = message,
        };
}
