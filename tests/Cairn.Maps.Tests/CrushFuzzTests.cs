using Cairn.Crush.Fuzz;

namespace Cairn.Maps.Tests;

/// <summary>A short run of the fuzzer that <c>scripts/soak crush</c> runs ten million times.</summary>
public sealed class CrushFuzzTests
{
    private const int Cases = 3000;

    [Fact]
    public void Mutated_maps_are_either_valid_or_rejected_with_a_clear_error()
    {
        var run = new FuzzRun(seed: 20261123);
        for (int number = 0; number < Cases; number++)
        {
            run.Run(number);
        }

        // Some maps must be accepted and some rejected, or the mutations would test nothing.
        Assert.InRange(run.Accepted, Cases / 50, Cases * 9 / 10);
    }
}
