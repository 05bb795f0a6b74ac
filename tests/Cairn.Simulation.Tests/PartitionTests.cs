using Cairn.Simulation.Partitions;

namespace Cairn.Simulation.Tests;

public sealed class PartitionTests
{
    private const ulong SeedsPerPattern = 50;

    public static TheoryData<CutPattern> Patterns => [.. Enum.GetValues<CutPattern>()];

    [Theory]
    [MemberData(nameof(Patterns))]
    public void The_monitors_keep_one_set_of_OSDs_that_can_reach_each_other(CutPattern pattern)
    {
        for (ulong seed = 1; seed <= SeedsPerPattern; seed++)
        {
            AssertSettles(pattern, seed);
        }
    }

    [Fact]
    public void Three_OSDs_that_cannot_reach_each_other_do_not_take_turns() =>
        AssertSettles(CutPattern.RandomOsds, seed: 1352);

    private static void AssertSettles(CutPattern pattern, ulong seed)
    {
        string? failure = PartitionSimulation.Run(pattern, seed);
        Assert.True(failure is null, $"seed {seed}: {failure}");
    }
}
