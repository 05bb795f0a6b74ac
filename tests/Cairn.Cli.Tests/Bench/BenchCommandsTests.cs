using System.Diagnostics;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects.Operations;

namespace Cairn.Cli.Tests.Bench;

public sealed class BenchCommandsTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;

    [Fact]
    public async Task Bench_clean_removes_the_objects_of_an_interrupted_run()
    {
        await using CliFixture world = new();
        var written = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                _ = op.IsWrite && world.Cluster.Objects.Count >= 10 && written.TrySetResult();
                return FakeOsdAction.Reply;
            };
        }

        using Process bench = world.Start("exec \"$0\" bench write -p data --size 4KiB --duration 600s --conf \"$1\"");
        await written.Task.WaitAsync(WaitTimeout);
        using Process kill = Process.Start("kill", [bench.Id.ToString(CultureInfo.InvariantCulture)]);
        await bench.WaitForExitAsync().WaitAsync(WaitTimeout);
        Assert.Equal(ExitCode.Interrupted, bench.ExitCode);
        Assert.Equal(0, (await world.RunAsync("bench", "cleanup", "-p", "data")).Code);
        Assert.Equal(0, world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_zero_duration_accesses_every_chunk_once()
    {
        await using CliFixture world = new();
        string[] once = ["-p", "data", "--duration", "0s", "--format", "json"];
        Assert.Equal(
            0,
            (await world.RunAsync(["bench", "write", "--size", "4KiB", "--objects", "20", "--keep", .. once])).Code
        );
        Assert.Contains(
            "\"ops\":20,",
            (await world.RunAsync(["bench", "read", .. once]).WaitAsync(WaitTimeout)).Output
        );
        Assert.Contains(
            "\"ops\":30,",
            (
                await world
                    .RunAsync(["bench", "mixed", "--size", "4KiB", "--objects", "30", .. once])
                    .WaitAsync(WaitTimeout)
            ).Output
        );
    }

    [Fact]
    public async Task Verification_detects_lost_overwrites()
    {
        await using CliFixture world = new();
        int writes = 0;
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
                op.Steps is [WriteFullOp] && Interlocked.Increment(ref writes) > 20
                    ? FakeOsdAction.AckWithoutApplying
                    : FakeOsdAction.Reply;
        }

        string[] overwrite =
        [
            "bench",
            "write",
            "-p",
            "data",
            "--size",
            "4KiB",
            "--objects",
            "20",
            "--pattern",
            "overwrite",
            "--duration",
            "0s",
            "--verify",
        ];
        Assert.Equal(ExitCode.Failed, (await world.RunAsync(overwrite)).Code);
    }

    [Fact]
    public async Task An_object_count_below_one_is_rejected()
    {
        await using CliFixture world = new();
        Assert.Equal(
            ExitCode.Usage,
            (
                await world.RunAsync(
                    "bench",
                    "write",
                    "-p",
                    "data",
                    "--objects",
                    "-5",
                    "--pattern",
                    "random",
                    "--duration",
                    "10ms"
                )
            ).Code
        );
    }

    [Fact]
    public async Task A_run_does_not_touch_the_objects_of_other_runs()
    {
        await using CliFixture world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--objects", "20", "--duration", "0s"];
        Assert.Equal(0, (await world.RunAsync([.. write, "--keep"])).Code);
        Assert.Equal(0, (await world.RunAsync(write)).Code);
        Assert.Equal(0, (await world.RunAsync("bench", "read", "-p", "data", "--duration", "100ms", "--verify")).Code);
    }

    [Fact]
    public async Task A_run_with_keep_replaces_the_objects_of_the_previous_run()
    {
        await using CliFixture world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--duration", "0s", "--keep"];
        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "20", "--namespaces", "2"])).Code);
        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "5"])).Code);
        Assert.Equal(0, (await world.RunAsync("bench", "cleanup", "-p", "data")).Code);
        Assert.Equal(0, world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_run_with_keep_removes_only_the_old_objects_that_it_does_not_overwrite()
    {
        await using CliFixture world = new();
        string[] write = ["bench", "write", "-p", "data", "--size", "4KiB", "--duration", "0s", "--keep"];
        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "20"])).Code);
        int removed = 0;
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                Interlocked.Add(ref removed, op.Steps.Count(static step => step is RemoveOp));
                return FakeOsdAction.Reply;
            };
        }

        Assert.Equal(0, (await world.RunAsync([.. write, "--objects", "15"])).Code);
        Assert.Equal(5, removed);
        Assert.Equal(0, (await world.RunAsync("bench", "read", "-p", "data", "--duration", "0s", "--verify")).Code);
    }

    [Fact]
    public async Task A_run_interrupted_while_writes_are_blocked_names_the_objects_left_behind()
    {
        await using CliFixture world = new();
        var writeReceived = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                _ = op.IsWrite && writeReceived.TrySetResult();
                return op.IsWrite ? FakeOsdAction.Ignore : FakeOsdAction.Reply;
            };
        }

        using Process bench = world.Start("exec \"$0\" bench write -p data --size 4KiB --name mine --conf \"$1\" 2>&1");
        await writeReceived.Task.WaitAsync(WaitTimeout);
        using Process kill = Process.Start("kill", [bench.Id.ToString(CultureInfo.InvariantCulture)]);
        Assert.Contains("'mine.0'", await bench.StandardOutput.ReadToEndAsync().WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task A_warm_up_that_would_leave_nothing_to_measure_is_rejected()
    {
        await using CliFixture world = new();
        string[] write =
        [
            "bench",
            "write",
            "-p",
            "data",
            "--size",
            "4KiB",
            "--objects",
            "20",
            "--duration",
            "0s",
            "--warm-up",
            "100ms",
        ];
        Assert.Contains("--warm-up", (await world.RunAsync(write)).Error);
    }

    [Fact]
    public async Task An_in_flight_size_above_the_memory_limit_is_rejected()
    {
        await using CliFixture world = new();
        ErrorAssert.Printed(
            ErrorCode.LimitExceeded,
            (await world.RunAsync("bench", "write", "-p", "data", "--in-flight", "4096")).Error,
            "4.0 GiB"
        );
    }
}
