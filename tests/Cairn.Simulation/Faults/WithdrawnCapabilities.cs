using Cairn.Maps.Commands;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Faults;

/// <summary>In the middle of what it does, an entity may only read, or only use another pool, or nothing. Later it may all again.</summary>
public sealed class WithdrawnCapabilities(long meanGapUs) : RepeatedFault(meanGapUs)
{
    private const string Entity = "client.restricted";
    private const long WithoutMaxUs = 2_000_000;

    private Tenant? _tenant;

    public override void Heal(World world)
    {
        // Each strike gives back what it took.
    }

    protected override void Strike(World world, SeededRandom random, long untilUs)
    {
        _tenant ??= new Tenant(world, random.Fork(), Entity, untilUs);
        if (_tenant.Client.IsBanned)
        {
            _tenant.Restart(generation: 0);
        }

        string left = random.Pick([RightsWatch.ReadOnly, "allow rw pool=another", ""]);
        world.Monitor.Order(MonitorCommands.SetCapability(Entity, left), result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                world.Coverage.Count("fault", "capability withdrawn");
                world.Trace($"mon: {Entity} is left with '{left}'");
                world.Events.After(
                    random.Between(0, WithoutMaxUs),
                    () => world.Monitor.Order(MonitorCommands.SetCapability(Entity, RightsWatch.ReadAndWrite)));
            }
        });
    }
}
