using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that no copy of a write is applied after a PG has answered that it was applied, or that it never will be.
/// The history shows such a write only if a read happens to observe it.
/// </summary>
public sealed class AtMostOnceChecker : IChecker
{
    /// <summary>The final answer to each write, by the ID that its client has sent.</summary>
    private readonly Dictionary<RequestId, Answer> _answered = [];

    private Violation? _first;

    public IEnumerable<Violation> Check(SimCluster simCluster) => _first is null ? [] : [_first];

    public void OnReply(SimCluster simCluster, OsdOp op, OsdOpReply reply)
    {
        bool isRefusal = reply.Status is OpStatus.Expired or OpStatus.OutcomeUnknown;
        if (isRefusal)
        {
            simCluster.Coverage.Count("path", $"write refused: {reply.Status}");
        }

        if (op.IsWrite && (isRefusal || reply.Status == OpStatus.Ok))
        {
            _answered.TryAdd(op.Id, new Answer(reply.Status, reply.Position));
        }
    }

    /// <summary>Checks the writes that a primary has logged while it handled one input.</summary>
    /// <param name="head">The log head before the PG handled its input as the primary.</param>
    internal void OnHandled(PgCore pg, Eversion head)
    {
        if (!pg.IsPrimary || !pg.IsActive || pg.Log.Head == head)
        {
            return;
        }

        foreach (LogEntry entry in pg.Log.GetEntriesAfter(head))
        {
            RequestId request = entry.Request with { Sender = 0 };
            if (entry.Kind == LogEntryKind.Noop || !_answered.TryGetValue(request, out Answer answer))
            {
                continue;
            }

            // A primary that has been replaced without knowing it may still log a write, but cannot commit it.
            bool isStalePrimary = pg.Position < answer.Position;
            if (!isStalePrimary)
            {
                _first ??= new Violation(
                    "a write is applied at most once",
                    $"{pg.Whoami} pg {pg.Id} wrote {entry} for {request}, which was answered with {answer.Status}"
                );
            }
        }
    }

    /// <param name="Position">The position of the PG when it answered.</param>
    private readonly record struct Answer(OpStatus Status, Eversion Position);
}
