using Cairn.Messaging.Wire;
using Cairn.Osd.Heartbeats;

namespace Cairn.Osd.Tests.Heartbeats;

public sealed class ReachabilityCheckTests
{
    [Theory]
    [InlineData(true)] // There are no peers to ask.
    [InlineData(true, DialBackResult.Reachable)]
    [InlineData(true, DialBackResult.Unreachable, DialBackResult.Reachable)]
    [InlineData(true, DialBackResult.NotTried, DialBackResult.NotTried)]
    [InlineData(false, DialBackResult.Unreachable, DialBackResult.Unreachable)]
    [InlineData(false, DialBackResult.NotTried, DialBackResult.Unreachable)] // The other peer does not reply in time.
    public async Task An_OSD_is_unreachable_only_if_every_attempted_probe_failed(
        bool isReached,
        params DialBackResult[] answers
    )
    {
        var inquiry = new ReachabilityCheck(answers.Length);
        foreach (DialBackResult answer in answers)
        {
            inquiry.RecordResult(answer);
        }

        Assert.Equal(
            isReached,
            await inquiry.IsReachableAsync(TimeSpan.FromMilliseconds(1), TimeProvider.System, CancellationToken.None)
        );
    }
}
