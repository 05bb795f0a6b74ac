using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.History;

/// <summary>All operations of all clients, grouped by object, for the checkers to verify.</summary>
public sealed class OperationHistory(EventQueue events)
{
    private readonly SortedDictionary<ObjectId, List<Operation>> _byObject = [];

    public IEnumerable<KeyValuePair<ObjectId, List<Operation>>> ByObject => _byObject;

    public int Count { get; private set; }

    public int AnsweredCount { get; private set; }

    public Operation RecordInvocation(int client, ObjectId target, IReadOnlyList<ObjectOp> steps)
    {
        var operation = new Operation
        {
            Client = client,
            Object = target,
            Steps = steps,
            InvokedUs = events.NowUs,
        };
        if (!_byObject.TryGetValue(target, out List<Operation>? operations))
        {
            operations = [];
            _byObject[target] = operations;
        }

        operations.Add(operation);
        Count++;
        return operation;
    }

    public void RecordReply(Operation operation, OsdOpReply reply)
    {
        if (reply.Status == OpStatus.OutcomeUnknown)
        {
            // The operation may or may not have taken effect, as if it had no reply.
            return;
        }

        operation.Id = reply.Id;
        operation.Reply = reply;
        operation.AnsweredUs = events.NowUs;
        AnsweredCount++;
    }
}
