using System.Diagnostics;
using Cairn.Client.Objecter;

namespace Cairn.Client.Tests.Objecter;

public sealed class AdaptiveBatchPolicyTests
{
    private static readonly long Ms = Stopwatch.Frequency / 1000;
    private readonly AdaptiveBatchPolicy _adaptiveBatchPolicy = new(Stopwatch.Frequency);
    private readonly Random _random = new(5);
    private long _now = 77 * Ms;

    [Theory]
    [InlineData(0.8)]
    [InlineData(1.0)]
    public void Batching_stays_on_with_few_trials_if_it_is_not_slower(double batchedFactor)
    {
        double on = Run(seconds: 60, batchedFactor);
        Assert.InRange(on, 0.96, 0.99);
    }

    [Fact]
    public void Batching_is_turned_off_quickly_if_it_is_slower()
    {
        Run(seconds: 5, batchedFactor: 1.4);
        Assert.InRange(Run(seconds: 60, batchedFactor: 1.4), 0.01, 0.05);
    }

    [Fact]
    public void A_change_in_the_workload_is_detected()
    {
        Run(seconds: 5, batchedFactor: 1.4);
        Run(seconds: 5, batchedFactor: 0.8);
        Assert.InRange(Run(seconds: 60, batchedFactor: 0.8), 0.96, 0.99);
    }

    /// <summary>
    /// Connections are being established and caches are cold, so the first writes are slow for reasons other than
    /// batching.
    /// </summary>
    [Fact]
    public void A_slow_start_does_not_turn_batching_off()
    {
        Run(seconds: 0.5, batchedFactor: 4);
        Assert.InRange(Run(seconds: 5, batchedFactor: 0.8), 0.95, 1);
    }

    /// <summary>A shared host is slow for a while, then fast again.</summary>
    [Fact]
    public void Slow_periods_do_not_turn_batching_off()
    {
        double on = 0;
        const int Spells = 300;
        for (int i = 0; i < Spells; i++)
        {
            on +=
                Run(_random.NextDouble(), batchedFactor: 0.8)
                + Run(_random.NextDouble() / 4, batchedFactor: 0.8, slowness: 1 + (6 * _random.NextDouble()));
        }

        Assert.InRange(on / (2 * Spells), 0.95, 1);
    }

    /// <summary>
    /// Simulates sequential writes that take 2 ms each without batching, on a host that stalls occasionally.
    /// </summary>
    /// <returns>The fraction of writes that were batched.</returns>
    private double Run(double seconds, double batchedFactor, double slowness = 1)
    {
        long end = _now + (long)(seconds * 1000 * Ms);
        int all = 0,
            on = 0;
        while (_now < end)
        {
            bool waits = _adaptiveBatchPolicy.IsEnabled;
            long submitted = _now;
            _now +=
                (long)(slowness * (waits ? batchedFactor : 1) * (1.5 + _random.NextDouble()) * Ms)
                + (_random.Next(200) == 0 ? 13 * Ms : 0);
            _adaptiveBatchPolicy.OnReply(submitted, _now);
            all++;
            on += waits ? 1 : 0;
        }

        return (double)on / all;
    }
}
