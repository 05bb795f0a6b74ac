using Cairn.Bench;

namespace Cairn.Cli.Tests.Bench;

public sealed class BenchPlanTests
{
    private const ulong Seed = 7;

    [Fact]
    public void The_sequential_pattern_visits_each_object_and_wraps_around()
    {
        BenchPlan plan = new(CreateOptions(objects: 2, BenchPattern.Sequential), Seed);
        Assert.Equal(
            [(0, 0), (0, 4096), (1, 0), (1, 4096), (0, 0)],
            Enumerable.Range(0, 5).Select(o => GetPosition(plan, o))
        );
    }

    [Fact]
    public void Without_an_object_count_every_chunk_is_new()
    {
        BenchPlan plan = new(CreateOptions(objects: 0, BenchPattern.Sequential), Seed);
        Assert.Equal((500, 4096), GetPosition(plan, 1001));
    }

    [Fact]
    public void The_random_pattern_reaches_every_chunk()
    {
        BenchPlan plan = new(CreateOptions(objects: 10, BenchPattern.Random), Seed);
        Assert.Equal(20, Enumerable.Range(0, 1000).Select(o => plan.GetChunkNumber(o)).Distinct().Count());
    }

    /// <summary>
    /// N random draws from N chunks hit a fraction 1 - 1/e of them. All of them would indicate a permutation, and fewer
    /// a cycle.
    /// </summary>
    [Theory]
    [InlineData(1_000)]
    [InlineData(32_768)]
    [InlineData(100_000)]
    [InlineData(1_000_000)]
    public void The_random_pattern_never_enters_a_cycle(int objects)
    {
        BenchPlan plan = new(CreateOptions(objects, BenchPattern.Random), Seed);
        foreach (int begin in (int[])[0, 10_000_000])
        {
            int different = Enumerable
                .Range(begin, (int)plan.ChunkCount)
                .Select(o => plan.GetChunkNumber(o))
                .Distinct()
                .Count();
            Assert.InRange((double)different / plan.ChunkCount, 0.61, 0.65);
        }
    }

    [Fact]
    public void Different_seeds_produce_different_orders()
    {
        BenchOptions options = CreateOptions(1_000, BenchPattern.Random);
        BenchPlan one = new(options, 1),
            other = new(options, 2);
        Assert.InRange(Enumerable.Range(0, 1_000).Count(o => one.GetChunkNumber(o) == other.GetChunkNumber(o)), 0, 10);
    }

    [Fact]
    public void A_chunk_touched_by_a_failed_operation_is_not_counted_as_written()
    {
        BenchPlan plan = new(CreateOptions(objects: 2, BenchPattern.Sequential), Seed);
        Assert.Equal([0, 2], plan.GetAcknowledgedChunks(7, new HashSet<long> { 5, 3 }).Order());
    }

    [Theory]
    [InlineData(0)]
    [InlineData(30)]
    [InlineData(100)]
    public void A_mixed_run_has_approximately_the_requested_share_of_reads(int percent)
    {
        BenchPlan plan = new(CreateOptions(objects: 2, BenchPattern.Random), Seed);
        Assert.InRange(
            Enumerable.Range(0, 10_000).Count(o => plan.IsRead(o, percent)),
            (percent * 100) - 300,
            (percent * 100) + 300
        );
    }

    private static BenchOptions CreateOptions(long objects, BenchPattern pattern) =>
        new()
        {
            Name = "b",
            Size = 8192,
            OpSize = 4096,
            InFlight = 1,
            Duration = TimeSpan.FromSeconds(1),
            Objects = objects,
            Pattern = pattern,
        };

    private static (int Object, int Offset) GetPosition(BenchPlan plan, long operation)
    {
        long piece = plan.GetChunkNumber(operation);
        return ((int)plan.GetObjectNumber(piece), plan.GetOffset(piece));
    }
}
