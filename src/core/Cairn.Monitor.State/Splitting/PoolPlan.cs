using Cairn.Maps;

namespace Cairn.Monitor.State.Splitting;

/// <summary>The autoscaler's plan for one pool.</summary>
/// <param name="Bytes">What clients have stored in it.</param>
/// <param name="Goal">The PGs that it should have. This is never less than it has, since PGs don't merge.</param>
/// <param name="Next">The pg_num after the next step.</param>
/// <param name="Reason">Why the goal is what it is.</param>
public sealed record PoolPlan(Pool Pool, ulong Bytes, uint Goal, uint Next, string Reason)
{
    /// <summary>The reason why the next step has to wait. It is null if the step is taken, or none is needed.</summary>
    public string? WaitsFor { get; init; }

    /// <summary>Whether the next step is to be taken now.</summary>
    public bool IsDue => Next > Pool.PgNum && WaitsFor is null;
}
