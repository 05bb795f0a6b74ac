using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class SchedulingPolicyTunerTests
{
    [Theory]
    [InlineData(false, 0.12, false)]
    [InlineData(false, 0.2, true)]
    [InlineData(true, 0.12, true)]
    [InlineData(true, 0.05, false)]
    public void Threads_use_preemption_only_when_the_CPUs_are_busy(bool wasBatch, double idle, bool isBatch) =>
        Assert.Equal(isBatch, SchedulingPolicyTuner.ShouldUseSchedBatch(wasBatch, idle));

    [Fact]
    public void Iowait_counts_as_idle_and_guest_time_is_counted_once() =>
        Assert.Equal((1100, 1178), SchedulingPolicyTuner.ParseCpuTimes("cpu  10 20 30 1000 100 5 6 7 10 20"));

    [Fact]
    public void The_thread_policy_can_be_changed_and_restored()
    {
        SchedulingPolicyTuner.SetPolicy(useBatch: true);
        string batchPolicy = GetThreadPolicy();
        SchedulingPolicyTuner.SetPolicy(useBatch: false);

        Assert.Equal(("3", "0"), (batchPolicy, GetThreadPolicy()));
    }

    /// <summary>
    /// Reads field 41 of the thread's stat file; see proc(5). The second field is a name that may contain spaces.
    /// </summary>
    private static string GetThreadPolicy() => File.ReadAllText("/proc/thread-self/stat").Split(')')[^1].Split(' ')[39];
}
