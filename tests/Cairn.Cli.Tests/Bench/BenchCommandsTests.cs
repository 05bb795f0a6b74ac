using System.Diagnostics;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects.Operations;

namespace Cairn.Cli.Tests.Bench;

public sealed class BenchCommandsTests
{
    private static readonly TimeSpan Patience = Hang.Limit;

    [Fact]
    public async Task What_an_interrupted_run_left_can_be_cleaned_away()
    {
        await using CommandWorld world = new();
        var written = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                _ = op.IsWrite && world.Cluster.Objects.Count >= 10 && written.TrySetResult();
                return Fate.Answer;
            };
        }

        using Process bench = world.Start("exec \"$0\" bench write -p data --size 4KiB --seconds 600s --conf \"$1\"");
        await written.Task.WaitAsync(Patience);
        using Process kill = Process.Start("kill", [bench.Id.ToString(CultureInfo.InvariantCulture)]);
        await bench.WaitForExitAsync().WaitAsync(Patience);
        Assert.Equal(ExitCode.Interrupted, bench.ExitCode);
        Assert.Equal(0, (await world.RunAsync("bench", "clean", "-p", "data")).Code);
        Assert.Equal(0, world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task Without_a_time_every_piece_has_its_turn_once()
    {
        await using CommandWorld world = new();
        string[] once = ["-p", "data", "--seconds", "0s", "--format", "json"];
        Assert.Equal(0, (await world.RunAsync(["bench", "write", "--size", "4KiB", "--objects", "20", "--keep", .. once])).Code);
        Assert.Contains("\"ops\":20,", (await world.RunAsync(["bench", "read", .. once]).WaitAsync(Patience)).Output);
        Assert.Contains("\"ops\":30,", (
            await world.RunAsync(["bench", "mixed", "--size", "4KiB", "--objects", "30", .. once]).WaitAsync(Patience)).Output);
    }

    [Fact]
    public async Task Overwrites_that_are_lost_are_found()
    {
        await using CommandWorld world = new();
        int writes = 0;
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.Decide = op => op.Steps is [WriteFullOp] && Interlocked.Increment(ref writes) > 20 ? Fate.Lie : Fate.Answer;
        }

        string[] overwrite =
            ["bench", "write", "-p", "data", "--size", "4KiB", "--objects", "20", "--pattern", "overwrite", "--seconds", "0s", "--verify"];
        Assert.Equal(ExitCode.Failed, (await world.RunAsync(overwrite)).Code);
    }

    [Fact]
    public async Task Fewer_than_one_object_is_refused()
    {
        await using CommandWorld world = new();
        Assert.Equal(ExitCode.Usage, (
            await world.RunAsync("bench", "write", "-p", "data", "--objects", "-5", "--pattern", "random", "--seconds", "10ms")).Code);
    }

    [Fact]
    public async Task A_run_leaves_the_objects_of_others_alone()
    {
        await using CommandWorld world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--objects", "20", "--seconds", "0s"];
        Assert.Equal(0, (await world.RunAsync([.. write, "--keep"])).Code);
        Assert.Equal(0, (await world.RunAsync(write)).Code);
        Assert.Equal(0, (await world.RunAsync("bench", "read", "-p", "data", "--seconds", "100ms", "--verify")).Code);
    }

    [Fact]
    public async Task What_is_kept_takes_the_place_of_what_was()
    {
        await using CommandWorld world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--seconds", "0s", "--keep"];
        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "20", "--namespaces", "2"])).Code);
        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "5"])).Code);
        Assert.Equal(0, (await world.RunAsync("bench", "clean", "-p", "data")).Code);
        Assert.Equal(0, world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task Of_what_was_kept_only_that_goes_which_is_not_written_over()
    {
        await using CommandWorld world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--seconds", "0s", "--keep"];
        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "20"])).Code);
        int removed = 0;
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                Interlocked.Add(ref removed, op.Steps.Count(static step => step is RemoveOp));
                return Fate.Answer;
            };
        }

        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "15"])).Code);
        Assert.Equal(5, removed);
        Assert.Equal(0, (await world.RunAsync("bench", "read", "-p", "data", "--seconds", "0s", "--verify")).Code);
    }

    [Fact]
    public async Task A_run_that_is_stopped_while_nothing_can_be_written_says_what_it_leaves()
    {
        await using CommandWorld world = new();
        var asked = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                _ = op.IsWrite && asked.TrySetResult();
                return op.IsWrite ? Fate.Swallow : Fate.Answer;
            };
        }

        using Process bench = world.Start("exec \"$0\" bench write -p data --size 4KiB --name mine --conf \"$1\" 2>&1");
        await asked.Task.WaitAsync(Patience);
        using Process kill = Process.Start("kill", [bench.Id.ToString(CultureInfo.InvariantCulture)]);
        Assert.Contains("'mine.0'", await bench.StandardOutput.ReadToEndAsync().WaitAsync(Patience));
    }

    [Fact]
    public async Task A_warm_up_that_would_leave_nothing_to_measure_is_refused()
    {
        await using CommandWorld world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--objects", "20", "--seconds", "0s", "--warm-up", "100ms"];
        Assert.Contains("--warm-up", (await world.RunAsync(write)).Error);
    }
    [Fact]
    public async Task More_at_a_time_than_memory_holds_is_refused()
    {
        await using CommandWorld world = new();
        ErrorAssert.Printed(
            ErrorCode.LimitExceeded, (await world.RunAsync("bench", "write", "-p", "data", "--in-flight", "4096")).Error, "4.0 GiB");
    }
}
