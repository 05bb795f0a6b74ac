using Cairn.Simulation.Partitions;

namespace Cairn.Simulation.Tests;

public sealed class PartitionTests
{
    public static TheoryData<CutPattern> Patterns => [.. Enum.GetValues<CutPattern>()];

    [Theory]
    [MemberData(nameof(Patterns))]
    public void The_monitors_keep_one_set_of_OSDs_that_can_reach_each_other(CutPattern pattern) =>
        RunSeeds(pattern, count: 10);

    [Theory]
    [Soak]
    [MemberData(nameof(Patterns))]
    public void The_monitors_keep_one_set_of_OSDs_in_more_partitions(CutPattern pattern) =>
        RunSeeds(pattern, count: 50);

    [Fact]
    public void Three_OSDs_that_cannot_reach_each_other_do_not_take_turns() =>
        AssertSettles(CutPattern.RandomOsds, seed: 1352);

    private static void RunSeeds(CutPattern pattern, ulong count)
    {
        for (ulong seed = 1; seed <= count; seed++)
        {
            AssertSettles(pattern, seed);
        }
    }

    private static void AssertSettles(CutPattern pattern, ulong seed)
    {
        string? failure = PartitionSimulation.Run(pattern, seed);
        Assert.True(failure is null, $"seed {seed}: {failure}");
    }
}
