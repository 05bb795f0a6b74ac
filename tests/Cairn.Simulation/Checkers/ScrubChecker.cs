using Cairn.Pg;
using Cairn.Pg.Scrub;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that a scrub that finds an unreadable copy also finds an intact one. <see cref="Faults.BitRotFault"/>
/// corrupts one copy at a time, so there always is one. The check cannot wait for the end of the run, because a client
/// has usually repaired the object by then.
/// </summary>
public sealed class ScrubChecker : IChecker
{
    private Violation? _first;

    public IEnumerable<Violation> Check(SimCluster simCluster) => _first is null ? [] : [_first];

    public void OnHandled(PlacementGroup pg)
    {
        if (pg.Inconsistencies.Count == 0)
        {
            return;
        }

        foreach (InconsistentObject found in pg.Inconsistencies)
        {
            bool hasUnreadableCopy = found.ErrorsByOsd.Values.Any(static errors =>
                errors.HasFlag(ScrubErrors.ReadError)
            );
            bool mayBeLost = found.Object.Namespace == Faults.BadBlocksFault.Namespace;
            if (hasUnreadableCopy && !mayBeLost && found.AuthoritativeOsd is null)
            {
                _first ??= new Violation("a scrub finds an intact copy", $"pg {pg.Id}: {found}");
            }
        }
    }
}
