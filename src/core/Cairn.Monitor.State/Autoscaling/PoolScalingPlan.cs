using Cairn.Maps;

namespace Cairn.Monitor.State.Autoscaling;

/// <summary>The autoscaler's plan for one pool.</summary>
/// <param name="Bytes">The number of bytes that clients have stored in the pool.</param>
/// <param name="TargetPgNum">
/// The target PG count. It is never below the current count, because PGs cannot be merged.
/// </param>
/// <param name="NextPgNum">The pg_num after the next step.</param>
/// <param name="Reason">The reason for the target.</param>
public sealed record PoolScalingPlan(Pool Pool, ulong Bytes, uint TargetPgNum, uint NextPgNum, string Reason)
{
    /// <summary>The reason why the next step must wait, or null if it can be taken or none is needed.</summary>
    public string? WaitReason { get; init; }

    /// <summary>Whether the next step should be taken now.</summary>
    public bool IsDue => NextPgNum > Pool.PgNum && WaitReason is null;
}
