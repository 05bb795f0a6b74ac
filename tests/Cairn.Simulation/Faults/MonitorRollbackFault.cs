using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Restores the monitors from an older backup and administers the cluster with it for a while, producing epochs that
/// conflict with those the OSDs know, reused pool IDs, and removed pools. Then the newest data is restored.
/// </summary>
public sealed class MonitorRollbackFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) => simCluster.Monitor.RestoreHistory();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (simCluster.Monitor.HasLostHistory)
        {
            return;
        }

        int lost = (int)random.NextInRange(1, 30);
        simCluster.Monitor.RollBackHistory(
            lost,
            Enumerable
                .Range(0, (int)random.NextInRange(1, 2 * lost))
                .Select(i => CreateRandomCommand(simCluster, random, i))
                .ToList()
        );
        simCluster.Events.Schedule(random.NextInRange(500_000, lengthMaxUs), simCluster.Monitor.RestoreHistory);
    }

    private static Command CreateRandomCommand(SimCluster simCluster, SeededRandom random, int number) =>
        random.NextInRange(0, 5) switch
        {
            0 => SimCommands.RemovePool("sim"),
            1 => SimCommands.CreatePool(
                string.Create(CultureInfo.InvariantCulture, $"other-{number}"),
                pgNum: 4,
                size: 3,
                minSize: 2
            ),
            2 => SimCommands.MarkOut(new OsdId((int)random.NextInRange(0, simCluster.Osds.Count - 1))),
            _ => number % 2 == 0 ? SimCommands.SetFlag("noscrub") : SimCommands.UnsetFlags("noscrub"),
        };
}
