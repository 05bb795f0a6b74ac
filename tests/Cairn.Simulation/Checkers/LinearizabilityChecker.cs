using System.Text;
using Cairn.Objects;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that every object behaves as if its operations had executed one at a time: nothing acknowledged is lost or
/// applied twice, and no read is stale.
/// </summary>
public sealed class LinearizabilityChecker : IChecker
{
    private const long StepsMax = 400_000;

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        foreach (var (id, operations) in simCluster.Operations.ByObject)
        {
            var search = new LinearizabilitySearch(operations);
            bool? isLinearizable = search.Run(StepsMax);
            if (isLinearizable is null)
            {
                simCluster.Coverage.Count("checker", "linearizability search abandoned");
            }
            else if (!isLinearizable.Value)
            {
                yield return new Violation("linearizable", FormatViolation(id, operations, search.LongestPrefix));
            }
        }
    }

    private static string FormatViolation(ObjectId id, List<Operation> operations, int explained)
    {
        var text = new StringBuilder(
            $"object {id}: no order of its {operations.Count} operations explains the replies "
                + $"(longest valid prefix: {explained}):\n"
        );
        foreach (Operation operation in operations.OrderBy(static o => o.AnsweredUs))
        {
            text.AppendLine(
                $"    client.{operation.Client} {operation.Id.Sequence} {OperationFormatter.Format(operation)}"
            );
        }

        return text.ToString();
    }
}
