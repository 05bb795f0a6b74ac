using Cairn.Maps;
using Cairn.Objects.Operations;

namespace Cairn.Objects.Tests.Operations;

public sealed class OsdOpTests
{
    /// <summary>
    /// A new request has no age, because it cannot have been executed before. That no longer holds after a long delay.
    /// </summary>
    [Theory]
    [InlineData(0, 5, 0)]
    [InlineData(0, 3000, 3000)]
    [InlineData(700, 5, 705)]
    [InlineData(uint.MaxValue, 5, uint.MaxValue)]
    public void A_delay_is_added_to_the_age_of_a_request(uint ageMs, long waitedMs, uint expectedMs)
    {
        var op = new OsdOp(new RequestId(1, 1), new PgId(1, 0), new ObjectId(1, "", "o"), new Epoch(1), [new StatOp()])
        {
            AgeMs = ageMs,
        };
        Assert.Equal(expectedMs, op.WithDelay(waitedMs).AgeMs);
    }
}
