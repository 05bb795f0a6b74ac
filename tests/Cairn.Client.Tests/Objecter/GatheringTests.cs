using System.Diagnostics;
using Cairn.Client.Objecter;

namespace Cairn.Client.Tests.Objecter;

public sealed class GatheringTests
{
    private static readonly long Ms = Stopwatch.Frequency / 1000;
    private readonly Gathering _gathering = new(Stopwatch.Frequency);
    private readonly Random _random = new(5);
    private long _now = 77 * Ms;

    [Theory]
    [InlineData(0.8)]
    [InlineData(1.0)]
    public void Writes_that_are_no_slower_together_go_on_together_and_few_try_the_other_way(double together)
    {
        double on = Run(seconds: 60, together);
        Assert.InRange(on, 0.96, 0.99);
    }

    [Fact]
    public void Writes_that_are_slower_together_soon_go_apart()
    {
        Run(seconds: 5, together: 1.4);
        Assert.InRange(Run(seconds: 60, together: 1.4), 0.01, 0.05);
    }

    [Fact]
    public void A_load_that_changes_is_noticed()
    {
        Run(seconds: 5, together: 1.4);
        Run(seconds: 5, together: 0.8);
        Assert.InRange(Run(seconds: 60, together: 0.8), 0.96, 0.99);
    }

    /// <summary>
    /// Connections are made, caches are cold: that the first writes took longer is not because they waited for each other.
    /// </summary>
    [Fact]
    public void A_slow_beginning_says_nothing()
    {
        Run(seconds: 0.5, together: 4);
        Assert.InRange(Run(seconds: 5, together: 0.8), 0.95, 1);
    }

    /// <summary>A machine that others use is slow for a while, then fast again.</summary>
    [Fact]
    public void Slow_spells_say_nothing()
    {
        double on = 0;
        const int Spells = 300;
        for (int i = 0; i < Spells; i++)
        {
            on += Run(_random.NextDouble(), together: 0.8) + Run(
                _random.NextDouble() / 4, together: 0.8, slowness: 1 + (6 * _random.NextDouble()));
        }

        Assert.InRange(on / (2 * Spells), 0.95, 1);
    }

    /// <summary>Writes one after the other, 2 ms each when they go apart; now and then the machine stands still.</summary>
    /// <returns>The part of the writes that waited for others.</returns>
    private double Run(double seconds, double together, double slowness = 1)
    {
        long end = _now + (long)(seconds * 1000 * Ms);
        int all = 0, on = 0;
        while (_now < end)
        {
            bool waits = _gathering.IsOn;
            long submitted = _now;
            _now += (long)(slowness * (waits ? together : 1) * (1.5 + _random.NextDouble()) * Ms) + (_random.Next(200) == 0 ? 13 * Ms : 0);
            _gathering.OnAnswer(submitted, _now);
            all++;
            on += waits ? 1 : 0;
        }

        return (double)on / all;
    }
}
