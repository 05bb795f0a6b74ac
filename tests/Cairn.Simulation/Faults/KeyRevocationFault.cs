using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>Revokes an entity's key in the middle of its work. After a while, it restarts with a new key.</summary>
public sealed class KeyRevocationFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const string Entity = "client.revoked";

    private Tenant? _tenant;

    public override void Heal(SimCluster simCluster)
    {
        // A revoked key stays revoked.
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (_tenant is not { } tenant)
        {
            _tenant = new Tenant(simCluster, random.Fork(), Entity, untilUs);
            return;
        }

        simCluster.Monitor.Submit(SimCommands.Revoke(Entity), result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                simCluster.Coverage.Count("fault", "key revoked");
                simCluster.Trace($"mon: keys of {Entity} are valid from generation {result.Generation}");
                simCluster.Events.Schedule(random.NextInRange(0, 1_000_000), () => tenant.Restart(result.Generation));
            }
        });
    }
}
