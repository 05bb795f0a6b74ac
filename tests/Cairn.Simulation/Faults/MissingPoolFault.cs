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
    private const long LengthMinUs = 50_000;

    /// <summary>The action that restores the pool, or null if the pool is not hidden.</summary>
    private Action? _restore;

    public override void Heal(SimCluster simCluster)
    {
        _restore?.Invoke();
        _restore = null;
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (_restore is not null || simCluster.Monitor.HasLostHistory)
        {
            return;
        }

        if (!simCluster.Monitor.Map.Pools.TryGetValue(Simulation.PoolId, out Pool? pool))
        {
            return;
        }

        _restore = simCluster.Monitor.HidePool(pool);
        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, () => Heal(simCluster));
    }
}
