namespace Cairn.Benchmarks.Monitors;

/// <summary>
/// Tracks the leader's CPU time by task. It measures the entire process, so that it includes garbage collection.
/// </summary>
internal sealed class CpuCostTracker
{
    private readonly Dictionary<string, TimeSpan> _tasks = [];

    public TimeSpan Total { get; private set; }

    public T Measure<T>(string task, Func<T> work)
    {
        TimeSpan before = Environment.CpuUsage.TotalTime;
        T result = work();
        TimeSpan took = Environment.CpuUsage.TotalTime - before;
        _tasks[task] = _tasks.GetValueOrDefault(task) + took;
        Total += took;
        return result;
    }

    /// <summary>Lists the tasks that took longest, and resets the counters.</summary>
    public string SummarizeAndReset()
    {
        string most = string.Join(
            ", ",
            _tasks
                .OrderByDescending(static d => d.Value)
                .Take(4)
                .Select(static d => $"{d.Key} {d.Value.TotalSeconds:0.0} s")
        );
        _tasks.Clear();
        Total = TimeSpan.Zero;
        return most;
    }
}
