using Cairn.Messaging.Wire;
using Cairn.Osd.Heartbeats;

namespace Cairn.Osd.Tests.Heartbeats;

public sealed class ReachInquiryTests
{
    [Theory]
    [InlineData(true)] // Nobody to ask.
    [InlineData(true, Reach.Reached)]
    [InlineData(true, Reach.NotReached, Reach.Reached)]
    [InlineData(true, Reach.NotTried, Reach.NotTried)]
    [InlineData(false, Reach.NotReached, Reach.NotReached)]
    [InlineData(false, Reach.NotTried, Reach.NotReached)] // The other does not answer in time.
    public async Task Only_word_of_vain_tries_and_of_no_other_holds_an_OSD_back(bool isReached, params Reach[] answers)
    {
        var inquiry = new ReachInquiry(answers.Length);
        foreach (Reach answer in answers)
        {
            inquiry.Add(answer);
        }

        Assert.Equal(isReached, await inquiry.IsReachedAsync(TimeSpan.FromMilliseconds(1), TimeProvider.System, CancellationToken.None));
    }
}
