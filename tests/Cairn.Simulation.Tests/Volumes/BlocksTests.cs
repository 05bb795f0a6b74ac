using Cairn.Simulation.Volumes;

namespace Cairn.Simulation.Tests.Volumes;

public sealed class BlocksTests
{
    [Fact]
    public void A_block_that_a_read_has_not_filled_has_no_valid_tag()
    {
        byte[] buffer = new byte[Blocks.Bytes];

        Blocks.FillWithGarbage(buffer);

        Assert.Equal(Blocks.Garbage, Assert.Single(Blocks.Decode(buffer)));
    }
}
