using Cairn.Admin.Pgs;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Cli.Tests.Scrub;

public sealed class ScrubRequestsTests
{
    [Theory]
    [InlineData(ScrubDepth.Shallow)]
    [InlineData(ScrubDepth.Deep)]
    [InlineData(ScrubDepth.Repair)]
    public void A_later_attempt_gets_exactly_the_chosen_PGs_and_depth(ScrubDepth depth)
    {
        IEnumerable<PgId> largePool = Enumerable.Range(0, 4096).Select(static seed => new PgId(1, (uint)seed));
        PgId[] chosen = [new(12, 0x1f), new(12, 0x1d), new(12, 0x20), new(2, 4096), .. largePool];

        OperationRequest request = ScrubRequests.Create(["osd.3", "vms"], chosen, depth);

        Assert.Equal(chosen.Order(), ScrubRequests.GetPgs(request));
        Assert.Equal(depth, ScrubRequests.GetDepth(request));
    }
}
