using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg;
using Cairn.Pg.Messages;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks the write path's invariants at the moment they apply: a replica acknowledges only what is on its disk, and a
/// primary trims only committed entries from its log. Violating these loses data only if the right OSDs crash within
/// milliseconds.
/// </summary>
public sealed class DurabilityChecker : IChecker
{
    private Violation? _first;

    public IEnumerable<Violation> Check(SimCluster simCluster) => _first is null ? [] : [_first];

    public void OnAcknowledged(SimOsd replica, PgId pg, RepOpReply reply)
    {
        if (replica.Disk.Store.IsVolatile(pg, reply.Committed))
        {
            _first ??= new Violation(
                "an acknowledged write is durable",
                $"{replica.Id} pg {pg} acknowledged {reply.Committed}, which is not on its disk"
            );
        }
    }

    /// <summary>Checks a primary that was already active before it handled its last input.</summary>
    /// <param name="previousTail">The tail of its log before that input.</param>
    internal void OnHandled(PgCore primary, Eversion previousTail)
    {
        Eversion tail = primary.Log.Tail;
        Eversion committed = primary.WriteReplicator.Committed;
        if (tail > previousTail && tail > committed)
        {
            _first ??= new Violation(
                "only committed entries are trimmed",
                $"{primary.Whoami} pg {primary.Id} trimmed its log to {tail}, but has committed only {committed}"
            );
        }
    }
}
