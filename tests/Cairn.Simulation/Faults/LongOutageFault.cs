using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Kills an OSD of a clean cluster, marks it out, and keeps it down for longer than a rebuild retries bad blocks. Its
/// shards are rebuilt elsewhere meanwhile, although it may have the only good block that completes a stripe.
/// </summary>
public sealed class LongOutageFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const long GraceUs = BadBlocksFault.ReadErrorGraceMs * 1000;

    private SimOsd? _victim;

    public override void Heal(SimCluster simCluster) => EndOutage(simCluster);

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        SimOsd victim = random.Pick(simCluster.Osds);
        if (_victim is not null || !simCluster.IsClean || victim.Process is not { HasMap: true } process)
        {
            return;
        }

        _victim = victim;
        simCluster.Coverage.Count("fault", "an outage outlasts the retries of a rebuild");
        simCluster.Monitor.MarkDown(victim.Id, process.NetworkAddress, DownCause.ProcessGone);
        simCluster.Monitor.Submit(SimCommands.MarkOut(victim.Id));
        victim.Kill();

        long downtimeUs = random.NextInRange(3 * GraceUs / 2, 2 * GraceUs);
        simCluster.Events.Schedule(downtimeUs, () => EndOutage(simCluster));
    }

    private void EndOutage(SimCluster simCluster)
    {
        if (_victim is null)
        {
            return;
        }

        _victim.Start();
        simCluster.Monitor.Submit(SimCommands.MarkIn(_victim.Id));
        _victim = null;
    }
}
