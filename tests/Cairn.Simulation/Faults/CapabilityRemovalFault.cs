using Cairn.Maps.Commands;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Restricts an entity in the middle of its work to read-only access, to another pool, or to no access. Its
/// capabilities are restored later.
/// </summary>
public sealed class CapabilityRemovalFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const string Entity = "client.restricted";
    private const long RestrictedMaxUs = 2_000_000;

    private Tenant? _tenant;

    public override void Heal(SimCluster simCluster)
    {
        // Each injection restores the capabilities that it removed.
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        _tenant ??= new Tenant(simCluster, random.Fork(), Entity, untilUs);
        if (_tenant.Process.IsBlocklisted)
        {
            _tenant.Restart(generation: 0);
        }

        string remaining = random.Pick([AuthorizationChecker.ReadOnly, "allow rw pool=another", ""]);
        simCluster.Monitor.Submit(SimCommands.SetCapability(Entity, remaining), result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                simCluster.Coverage.Count("fault", "capability withdrawn");
                simCluster.Trace($"mon: capabilities of {Entity} reduced to '{remaining}'");
                simCluster.Events.Schedule(random.NextInRange(0, RestrictedMaxUs), () =>
                    simCluster.Monitor.Submit(SimCommands.SetCapability(Entity, AuthorizationChecker.ReadAndWrite))
                );
            }
        });
    }
}
