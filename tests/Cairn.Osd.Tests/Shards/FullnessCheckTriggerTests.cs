using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class FullnessCheckTriggerTests
{
    private const long Half = FullnessCheckTrigger.CheckBytes / 2;

    [Theory]
    [InlineData(Half, Half)] // An ordinary write.
    [InlineData(100, Half)] // A restore from a snapshot.
    [InlineData(Half, 0)] // A write to an omap.
    public void The_data_of_a_write_counts_exactly_once(long received, long submitted)
    {
        FullnessCheckTrigger trigger = new();
        List<bool> needsCheck = [];
        for (int write = 0; write < 4; write++)
        {
            trigger.OnReceived(received);
            trigger.OnSubmitted(submitted);
            needsCheck.Add(trigger.NeedsCheck);
            if (trigger.NeedsCheck)
            {
                trigger.OnChecked();
            }
        }

        Assert.Equal([false, true, false, true], needsCheck);
    }
}
