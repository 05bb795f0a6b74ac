namespace Cairn.Monitor.State.Balancing;

/// <summary>
/// The options that control when the leader balances PGs across OSDs, and how much data it moves at a time.
/// </summary>
public sealed record BalancerOptions
{
    /// <summary>Whether <c>balancer_mode</c> is upmap rather than off.</summary>
    public bool Enabled { get; init; } = true;

    /// <summary><c>target_max_misplaced_ratio</c>: the fraction of the data that can be moving concurrently.</summary>
    public double MaxMisplacedRatio { get; init; } = 0.05; // Ceph's default.

    /// <summary><c>upmap_max_deviation</c>, in PGs of a pool.</summary>
    public double MaxDeviation { get; init; } = 1;
}
