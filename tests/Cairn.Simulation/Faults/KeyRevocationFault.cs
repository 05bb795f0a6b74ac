using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>Revokes an entity's key in the middle of its work. After a while, it restarts with a new key.</summary>
public sealed class KeyRevocationFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const string Entity = "client.revoked";
    private const long RestartDelayMaxUs = 1_000_000;

    private Tenant? _tenant;

    public override void Heal(SimCluster simCluster)
    {
        // A revoked key stays revoked.
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (_tenant is null)
        {
            // The first injection only starts the client whose keys the later ones revoke.
            _tenant = new Tenant(simCluster, random.Fork(), Entity, untilUs);
            return;
        }

        simCluster.Monitor.Submit(SimCommands.Revoke(Entity), OnRevoked);

        void OnRevoked(ChangeResult result)
        {
            if (result.Status != CommandStatus.Ok)
            {
                return;
            }

            simCluster.Coverage.Count("fault", "key revoked");
            simCluster.Trace($"mon: keys of {Entity} are valid from generation {result.Generation}");

            long delayUs = random.NextInRange(0, RestartDelayMaxUs);
            simCluster.Events.Schedule(delayUs, () => _tenant.Restart(result.Generation));
        }
    }
}
