using System.Diagnostics;
using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.History;

namespace Cairn.Cluster.Tests.Soak;

/// <summary>Records every client's operations by object, and checks that they are linearizable. Thread-safe.</summary>
public sealed class SoakHistory
{
    private const long StepsMax = 2_000_000;

    private readonly Lock _lock = new();
    private readonly long _start = Stopwatch.GetTimestamp();
    private readonly SortedDictionary<ObjectId, List<Operation>> _byObject = [];
    private ulong _sequence;

    public int Count => _byObject.Values.Sum(static o => o.Count);

    public int Unanswered => _byObject.Values.Sum(static o => o.Count(static p => !p.IsAnswered));

    /// <summary>The number of objects whose history was too long to search completely.</summary>
    public int AbandonedSearches { get; private set; }

    public Operation RecordInvocation(int client, ObjectId target, IReadOnlyList<ObjectOp> steps)
    {
        lock (_lock)
        {
            var operation = new Operation
            {
                Client = client,
                Id = new RequestId((ulong)client, ++_sequence),
                Object = target,
                Steps = steps,
                InvokedUs = NowUs,
            };
            if (!_byObject.TryGetValue(target, out List<Operation>? operations))
            {
                operations = [];
                _byObject[target] = operations;
            }

            operations.Add(operation);
            return operation;
        }
    }

    public void RecordReply(Operation operation, OpStatus status, Eversion version, IReadOnlyList<StepResult> results)
    {
        lock (_lock)
        {
            if (status is OpStatus.NoSpace or OpStatus.QuotaExceeded)
            {
                // A rejected operation must have no effect, so treat it as never submitted.
                _byObject[operation.Object].Remove(operation);
                return;
            }

            operation.AnsweredUs = NowUs;
            operation.Reply = new OsdOpReply(operation.Id, status, version, results);
        }
    }

    /// <summary>Returns the linearizability violations, or an empty list if there are none.</summary>
    public IReadOnlyList<string> Check()
    {
        List<string> violations = [];
        foreach ((ObjectId id, List<Operation> operations) in _byObject)
        {
            Operation? damaged = operations.Find(static o => o.Reply?.Status == OpStatus.IoError);
            if (damaged is not null)
            {
                violations.Add(
                    $"{id}: a replica is unreadable although no disk fault was injected: {OperationFormatter.Format(damaged)}"
                );
            }

            var search = new LinearizabilitySearch(operations);
            bool? isLinearizable = search.Run(StepsMax);
            switch (isLinearizable)
            {
                case false:
                    violations.Add(Explain(id, operations, search.LongestPrefix));
                    break;
                case null:
                    AbandonedSearches++;
                    break;
            }
        }

        return violations;
    }

    private static string Explain(ObjectId id, List<Operation> operations, int explained)
    {
        var text = new StringBuilder(
            $"object {id}: its {operations.Count} operations are not linearizable (the longest valid prefix has {explained}):\n"
        );
        foreach (Operation operation in operations.OrderBy(static o => o.AnsweredUs))
        {
            text.Append("    client.")
                .Append(operation.Client)
                .Append(' ')
                .AppendLine(OperationFormatter.Format(operation));
        }

        return text.ToString();
    }

    private long NowUs => (long)Stopwatch.GetElapsedTime(_start).TotalMicroseconds;
}
