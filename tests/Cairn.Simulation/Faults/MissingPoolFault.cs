using Cairn.Maps;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Omits the pool from the maps for a while without recording it as removed. Whatever bug causes this, the pool's data
/// must survive.
/// </summary>
public sealed class MissingPoolFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private Action? _restore;

    public override void Heal(SimCluster simCluster)
    {
        _restore?.Invoke();
        _restore = null;
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (
            _restore is null
            && !simCluster.Monitor.HasLostHistory
            && simCluster.Monitor.Map.Pools.TryGetValue(Simulation.PoolId, out Pool? pool)
        )
        {
            _restore = simCluster.Monitor.HidePool(pool);
            simCluster.Events.Schedule(random.NextInRange(50_000, lengthMaxUs), () => Heal(simCluster));
        }
    }
}
