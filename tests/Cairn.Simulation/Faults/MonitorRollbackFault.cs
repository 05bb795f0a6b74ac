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
    private const long LengthMinUs = 500_000;
    private const int LostEpochsMax = 30;

    public override void Heal(SimCluster simCluster) => simCluster.Monitor.RestoreHistory();

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (simCluster.Monitor.HasLostHistory)
        {
            return;
        }

        int lostEpochs = (int)random.NextInRange(1, LostEpochsMax);
        int commandCount = (int)random.NextInRange(1, 2 * lostEpochs);
        List<Command> commands = [];
        for (int number = 0; number < commandCount; number++)
        {
            commands.Add(CreateRandomCommand(simCluster, random, number));
        }

        simCluster.Monitor.RollBackHistory(lostEpochs, commands);

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, simCluster.Monitor.RestoreHistory);
    }

    private static Command CreateRandomCommand(SimCluster simCluster, SeededRandom random, int number)
    {
        switch (random.NextBelow(6))
        {
            case 0:
                return SimCommands.RemovePool("sim");
            case 1:
                string name = string.Create(CultureInfo.InvariantCulture, $"other-{number}");
                return SimCommands.CreatePool(name, pgNum: 4, size: 3, minSize: 2);
            case 2:
                OsdId osd = random.Pick(simCluster.Osds).Id;
                return SimCommands.MarkOut(osd);
            default:
                return number % 2 == 0 ? SimCommands.SetFlag("noscrub") : SimCommands.UnsetFlags("noscrub");
        }
    }
}
