using Cairn.Hosting.Listening;
using Cairn.Messaging.DataPlane;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class HandshakeTrackerTests
{
    private readonly FakeTimeProvider _clock = new();

    [Fact]
    public async Task A_refusal_is_delayed_and_counts_as_a_handshake_until_then()
    {
        HandshakeTracker tracker = new(_clock);
        Task refusal = tracker.DelayRefusalAsync(CancellationToken.None);

        _clock.Advance(DataConnection.RefusalDelay / 2);
        Assert.Equal(1, tracker.Count);

        _clock.Advance(DataConnection.RefusalDelay / 2);
        await refusal.WaitAsync(Hang.Limit);
        Assert.Equal(0, tracker.Count);
    }

    [Fact]
    public async Task A_delayed_refusal_gives_way_to_a_new_connection()
    {
        HandshakeTracker tracker = new(_clock);
        Task refusal = tracker.DelayRefusalAsync(CancellationToken.None);
        _clock.Advance(DataConnection.RefusalDelay / 2);

        Assert.True(tracker.TryCloseOldest());

        await refusal.WaitAsync(Hang.Limit);
    }
}
