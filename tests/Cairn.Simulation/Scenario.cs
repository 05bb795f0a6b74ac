using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

/// <summary>The definition of a simulation: a cluster, its workloads, and its faults.</summary>
public sealed record Scenario
{
    public required ClusterOptions Cluster { get; init; }

    public required IWorkload Workload { get; init; }

    /// <summary>A workload that writes to objects while snapshots are created, or null.</summary>
    public SnapshotWorkload? Snapshots { get; init; }

    /// <summary>
    /// The workload of a replicated pool that shares the OSDs of an erasure-coded main pool, or null.
    /// </summary>
    public ObjectWorkload? ReplicatedNeighbor { get; init; }

    public required IReadOnlyList<IFault> Faults { get; init; }

    /// <summary>The simulated duration of the fault phase, in microseconds.</summary>
    public long FaultsUs { get; init; } = 60_000_000;

    /// <summary>
    /// The time after the last fault is healed within which all PGs must be clean and all operations answered.
    /// </summary>
    public long CleanWithinUs { get; init; } = 120_000_000;

    /// <summary>
    /// Whether disks are lost with the only replica of some data. Acknowledged writes may then be lost, but the cluster
    /// must still recover.
    /// </summary>
    public bool IsDisaster { get; init; }

    /// <summary>Derives a scenario from a seed: sizes, speeds and a mix of faults.</summary>
    public static Scenario FromSeed(ulong seed) => FromSeed(seed, ScenarioOverrides.None);

    public static Scenario FromSeed(ulong seed, ScenarioOverrides limits) => ScenarioGenerator.Generate(seed, limits);
}
