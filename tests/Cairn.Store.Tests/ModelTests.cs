using Cairn.Objects.Transactions;
using Cairn.Store.Tests.Model;

namespace Cairn.Store.Tests;

/// <summary>
/// Compares the store with a reference model on random histories. A failing history is minimized before it is reported.
/// </summary>
public sealed class ModelTests
{
    /// <summary>The maximum number of runs for shrinking. Each costs about as much as the failing run.</summary>
    private const int ShrinkingRunsMax = 300;

    /// <summary>Options for a store so small that it fills up, rejects writes and is cleaned.</summary>
    private static readonly StoreOptions TinyOptions = TemporaryStore.Small with
    {
        CapacityBytes = 6 << 20,
        MaxWalBytes = 2 << 20,
        WalFileBytes = 256 << 10,
        MaxStagedBytes = 512 << 10,
    };

    [Theory]
    [MemberData(nameof(Campaign.GetSeeds), 4, MemberType = typeof(Campaign))]
    public async Task The_store_matches_the_model_across_restarts_and_checkpoints(int seed) =>
        Assert.Equal(0, await AssertMatchesModel(seed, 600, TemporaryStore.Small));

    [Theory]
    [InlineData(11)]
    [InlineData(12)]
    public async Task The_store_matches_the_model_when_it_is_full_and_being_cleaned(int seed) =>
        Assert.InRange(await AssertMatchesModel(seed, 600, TinyOptions), 1, 500);

    [Fact]
    public async Task A_failing_history_is_shrunk_to_a_minimal_one()
    {
        static bool HasFailurePattern(IReadOnlyList<ModelStep> steps)
        {
            List<StoreOp> ops = [.. steps.SelectMany(static s => s.Transaction.Ops)];
            int zero = ops.FindIndex(static op => op is ZeroData);
            return zero >= 0
                && ops.FindIndex(zero, static op => op is CloneObject) >= 0
                && steps.Any(static s => s.After == AfterStep.Kill);
        }

        List<ModelStep> steps = ModelStep.Generate(5, 400);
        Assert.True(HasFailurePattern(steps));
        List<ModelStep> minimal = await new HistoryShrinker(
            s => Task.FromResult(HasFailurePattern(s)),
            int.MaxValue
        ).Shrink(steps);
        Assert.Equal(2, minimal.Sum(static s => s.Transaction.Ops.Count));
        Assert.InRange(minimal.Count, 1, 3);
        Assert.Single(minimal, static s => s.After != AfterStep.Nothing);
    }

    /// <returns>The number of transactions rejected because the store was full.</returns>
    private static async Task<int> AssertMatchesModel(int seed, int count, StoreOptions options)
    {
        List<ModelStep> steps = ModelStep.Generate(seed, count);
        var run = new ModelRunner(options);
        if (await run.FindFirstDifference(steps) is not { } difference)
        {
            return run.Refused;
        }

        var historyShrinker = new HistoryShrinker(
            async s => await new ModelRunner(options).FindFirstDifference(s) is not null,
            ShrinkingRunsMax
        );
        List<ModelStep> minimal = await historyShrinker.Shrink(steps);
        Assert.Fail(
            $"seed {seed}, {difference}\nminimal "
                + $"history:\n{string.Join('\n', minimal)}\n{await new ModelRunner(options).FindFirstDifference(minimal)}"
        );
        return 0;
    }
}
