using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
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
        simCluster.Monitor.Submit(SimCommands.SetCapability(Entity, remaining), OnRestricted);

        void OnRestricted(ChangeResult result)
        {
            if (result.Status != CommandStatus.Ok)
            {
                return;
            }

            simCluster.Coverage.Count("fault", "capability withdrawn");
            simCluster.Trace($"mon: capabilities of {Entity} reduced to '{remaining}'");

            long restrictedUs = random.NextInRange(0, RestrictedMaxUs);
            simCluster.Events.Schedule(restrictedUs, () => RestoreCapabilities(simCluster));
        }
    }

    private static void RestoreCapabilities(SimCluster simCluster) =>
        simCluster.Monitor.Submit(SimCommands.SetCapability(Entity, AuthorizationChecker.ReadAndWrite));
}
