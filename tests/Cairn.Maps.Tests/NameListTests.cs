using Cairn.Common;

namespace Cairn.Maps.Tests;

public sealed class NameListTests
{
    [Theory]
    [InlineData(3, null, "a, b, c")]
    [InlineData(3, "see the log", "a, b, c")]
    [InlineData(2, null, "a, b and 1 more")]
    [InlineData(1, "see the log", "a and 2 more (see the log)")]
    public void A_list_says_how_many_names_it_leaves_out(int maxListed, string? hint, string expected) =>
        Assert.Equal(expected, NameList.Abbreviate(["a", "b", "c"], maxListed, hint));
}
