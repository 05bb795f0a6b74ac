using Cairn.Crush.Fuzz;

namespace Cairn.Maps.Tests;

/// <summary>A short run of the fuzzer that <c>scripts/soak crush</c> runs ten million times.</summary>
public sealed class CrushFuzzTests
{
    [Fact]
    public void Mutated_maps_are_either_valid_or_rejected_with_a_clear_error() => AssertValidOrRejected(cases: 600);

    [Fact]
    [Soak]
    public void Thousands_of_mutated_maps_are_either_valid_or_rejected() => AssertValidOrRejected(cases: 3000);

    private static void AssertValidOrRejected(int cases)
    {
        var run = new FuzzRun(seed: 20261123);
        for (int number = 0; number < cases; number++)
        {
            run.Run(number);
        }

        // Some maps must be accepted and some rejected, or the mutations would test nothing.
        Assert.InRange(run.Accepted, cases / 50, cases * 9 / 10);
    }
}
