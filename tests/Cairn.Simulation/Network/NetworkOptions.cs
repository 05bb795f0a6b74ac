namespace Cairn.Simulation.Network;

/// <summary>Message latencies, in microseconds.</summary>
public sealed record NetworkOptions
{
    public long DelayMinUs { get; init; } = 50;

    public long DelayMaxUs { get; init; } = 1_000;

    /// <summary>
    /// The fraction of messages that take up to <see cref="SlowDelayMaxUs"/>. Later messages on the same connection are
    /// delayed too.
    /// </summary>
    public double SlowShare { get; init; } = 0.01;

    public long SlowDelayMaxUs { get; init; } = 50_000;
}
