using System.Globalization;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>Creates a second pool, writes to it, and removes it in the middle of those writes.</summary>
public sealed class PoolRemovalFault(long meanGapUs, long lifeMaxUs) : RepeatedFault(meanGapUs)
{
    private readonly List<string> _names = [];

    public override void Heal(SimCluster simCluster) =>
        _names.ForEach(n => simCluster.Monitor.Submit(SimCommands.RemovePool(n)));

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"scratch-{_names.Count}");
        _names.Add(name);
        simCluster.Monitor.Submit(SimCommands.CreatePool(name, (uint)random.NextInRange(1, 3), size: 3, minSize: 2));
        long life = random.NextInRange(2_000_000, lifeMaxUs);
        simCluster.Events.Schedule(1_000_000, () =>
        {
            if (simCluster.Monitor.Map.FindPool(name) is { } pool)
            {
                new ObjectWorkload(
                    Clients: 1,
                    Objects: 4,
                    Outstanding: 2,
                    ThinkMaxUs: 300_000,
                    LargeBytes: 6_000
                ).Start(simCluster, random.Fork(), pool.Id, simCluster.Events.NowUs + life + 1_000_000);
            }
        });
        simCluster.Events.Schedule(life, () => simCluster.Monitor.Submit(SimCommands.RemovePool(name)));
    }
}
