using System.Globalization;
using Cairn.Maps;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>Creates a second pool, writes to it, and removes it in the middle of those writes.</summary>
public sealed class PoolRemovalFault(long meanGapUs, long lifeMaxUs) : RepeatedFault(meanGapUs)
{
    private const long LifeMinUs = 2_000_000;
    private const long WorkloadDelayUs = 1_000_000;
    private const long WorkloadOverrunUs = 1_000_000;

    private readonly List<string> _names = [];

    public override void Heal(SimCluster simCluster)
    {
        foreach (string name in _names)
        {
            simCluster.Monitor.Submit(SimCommands.RemovePool(name));
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"scratch-{_names.Count}");
        _names.Add(name);

        uint pgNum = (uint)random.NextInRange(1, 3);
        simCluster.Monitor.Submit(SimCommands.CreatePool(name, pgNum, size: 3, minSize: 2));

        long lifeUs = random.NextInRange(LifeMinUs, lifeMaxUs);
        simCluster.Events.Schedule(WorkloadDelayUs, () => StartWorkload(simCluster, random, name, lifeUs));
        simCluster.Events.Schedule(lifeUs, () => simCluster.Monitor.Submit(SimCommands.RemovePool(name)));
    }

    /// <summary>Starts a workload that outlasts the pool, unless the pool has not been created yet.</summary>
    private static void StartWorkload(SimCluster simCluster, SeededRandom random, string poolName, long lifeUs)
    {
        Pool? pool = simCluster.Monitor.Map.FindPool(poolName);
        if (pool is null)
        {
            return;
        }

        var workload = new ObjectWorkload(
            Clients: 1,
            Objects: 4,
            Outstanding: 2,
            ThinkMaxUs: 300_000,
            LargeBytes: 6_000
        );
        long untilUs = simCluster.Events.NowUs + lifeUs + WorkloadOverrunUs;
        workload.Start(simCluster, random.Fork(), pool.Id, untilUs);
    }
}
