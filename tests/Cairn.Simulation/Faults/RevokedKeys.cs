using Cairn.Maps.Commands;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>An entity's key is taken back in the middle of what it does. After a while it starts again with a new one.</summary>
public sealed class RevokedKeys(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const string Entity = "client.revoked";

    private Tenant? _tenant;

    public override void Heal(World world)
    {
        // A key that was taken back stays void.
    }

    protected override void Strike(World world, SeededRandom random, long untilUs)
    {
        if (_tenant is not { } tenant)
        {
            _tenant = new Tenant(world, random.Fork(), Entity, untilUs);
            return;
        }

        world.Monitor.Order(MonitorCommands.Revoke(Entity), result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                world.Coverage.Count("fault", "key revoked");
                world.Trace($"mon: keys of {Entity} count from generation {result.Generation} on");
                world.Events.After(random.Between(0, 1_000_000), () => tenant.Restart(result.Generation));
            }
        });
    }
}
