using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class BackoffTrackerTests
{
    /// <summary>
    /// The client held a request back for the first backoff, and then sent it with that backoff's number because of a
    /// new map. An earlier request was already in flight.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_held_back_request_does_not_overtake_one_that_was_rejected_in_flight(bool isPerObject)
    {
        var tracker = new BackoffTracker();
        uint first = tracker.Issue(CreateRequest(OsdOp.NoBackoff), isPerObject).Number;
        BackoffNotice second = tracker.CheckRequest(CreateRequest(OsdOp.NoBackoff))!.Value;
        Assert.Equal(isPerObject, second.IsPerObject);
        uint third = tracker.CheckRequest(CreateRequest(first))!.Value.Number;
        Assert.True(first < second.Number && second.Number < third);
        Assert.Null(tracker.CheckRequest(CreateRequest(third)));
        Assert.Null(tracker.CheckRequest(CreateRequest(first))); // No backoff is in effect any longer.
    }

    private static OsdOp CreateRequest(uint backoff) =>
        new(new RequestId(1, 1), new PgId(1, 0), new ObjectId(1, "", "o"), new Epoch(1), [new StatOp()])
        {
            Backoff = backoff,
        };
}
