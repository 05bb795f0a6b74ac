namespace Cairn.Benchmarks.Monitors;

/// <summary>The processor time of the leader, by duty. It is that of the whole process, so that it includes garbage collection.</summary>
internal sealed class CostSheet
{
    private readonly Dictionary<string, TimeSpan> _duties = [];

    public TimeSpan Total { get; private set; }

    public T Measure<T>(string duty, Func<T> work)
    {
        TimeSpan before = Environment.CpuUsage.TotalTime;
        T result = work();
        TimeSpan took = Environment.CpuUsage.TotalTime - before;
        _duties[duty] = _duties.GetValueOrDefault(duty) + took;
        Total += took;
        return result;
    }

    /// <summary>Names the duties that took longest, and begins anew.</summary>
    public string Close()
    {
        string most = string.Join(
            ", ", _duties.OrderByDescending(static d => d.Value).Take(4).Select(static d => $"{d.Key} {d.Value.TotalSeconds:0.0} s"));
        _duties.Clear();
        Total = TimeSpan.Zero;
        return most;
    }
}
