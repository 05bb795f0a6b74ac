using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>The rates of client I/O and recovery, for one pool or for the cluster.</summary>
public sealed class IoRates
{
    public RateMeter ReadOps { get; } = new();

    public RateMeter WriteOps { get; } = new();

    public RateMeter ReadBytes { get; } = new();

    public RateMeter WriteBytes { get; } = new();

    public RateMeter RecoveredObjects { get; } = new();

    public RateMeter RecoveredBytes { get; } = new();

    /// <summary>
    /// Adds the increase between two reports from the same primary. A counter that decreased belongs to a new primary
    /// and adds nothing.
    /// </summary>
    public void Add(PgStat? before, PgStat current, long nowMs)
    {
        ReadOps.Add(GetIncrease(before?.ReadOps, current.ReadOps), nowMs);
        WriteOps.Add(GetIncrease(before?.WriteOps, current.WriteOps), nowMs);
        ReadBytes.Add(GetIncrease(before?.ReadBytes, current.ReadBytes), nowMs);
        WriteBytes.Add(GetIncrease(before?.WriteBytes, current.WriteBytes), nowMs);
        RecoveredObjects.Add(GetIncrease(before?.RecoveredObjects, current.RecoveredObjects), nowMs);
        RecoveredBytes.Add(GetIncrease(before?.RecoveredBytes, current.RecoveredBytes), nowMs);
    }

    // The first report to a new leader contains all-time totals, which say nothing about the current rate.
    private static ulong GetIncrease(ulong? before, ulong current)
    {
        if (before is null || current < before.Value)
        {
            return 0;
        }

        return current - before.Value;
    }
}
