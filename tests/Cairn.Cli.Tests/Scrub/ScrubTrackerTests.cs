using Cairn.Admin.Pgs;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Tests.Scrub;

public sealed class ScrubTrackerTests
{
    [Theory]
    [InlineData("active+clean+inconsistent", 0, 1, true)]
    [InlineData("active+clean+inconsistent", 0, 3, false)]
    [InlineData("active+clean+inconsistent", 2, 1, false)]
    [InlineData("active+recovery_unfound+inconsistent", 0, 1, false)]
    public void A_repair_is_repeated_only_while_that_can_help(
        string state,
        ulong unrepairable,
        int passes,
        bool repeats
    )
    {
        PgStat stat = new()
        {
            State = state,
            ScrubErrors = 2,
            UnrepairableScrubErrors = unrepairable,
        };

        Assert.Equal(repeats, ScrubTracker.NeedsAnotherRepair(stat, passes));
    }
}
