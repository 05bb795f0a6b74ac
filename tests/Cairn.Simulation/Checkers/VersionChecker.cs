using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that no two acknowledged writes to an object have the same version, and that a write invoked after another's
/// reply has a higher one.
/// </summary>
public sealed class VersionChecker : IChecker
{
    private const string Property = "versions increase";

    public IEnumerable<Violation> Check(SimCluster simCluster) =>
        simCluster.Operations.ByObject.SelectMany(static history => CheckObject(history.Key, history.Value));

    private static IEnumerable<Violation> CheckObject(ObjectId id, List<Operation> operations)
    {
        List<Operation> changes = [.. operations.Where(HasOwnVersion).OrderBy(static o => o.Reply!.Version)];
        Operation? previous = null;
        long latestCallUs = long.MinValue;
        foreach (Operation change in changes)
        {
            if (previous is not null && previous.Reply!.Version == change.Reply!.Version)
            {
                yield return new Violation(
                    Property,
                    $"object {id}: two writes have the same version:\n"
                        + $"    {OperationFormatter.Format(previous)}\n"
                        + $"    {OperationFormatter.Format(change)}"
                );
            }

            if (change.AnsweredUs < latestCallUs)
            {
                yield return new Violation(
                    Property,
                    $"object {id}: a write was acknowledged before one with a lower version was invoked:\n"
                        + $"    {OperationFormatter.Format(change)}"
                );
            }

            previous = change;
            latestCallUs = Math.Max(latestCallUs, change.InvokedUs);
        }
    }

    /// <summary>
    /// Whether the operation is an acknowledged write that must have created a version. A truncate may change nothing,
    /// in which case its reply has the existing version. Removals are not checked either.
    /// </summary>
    private static bool HasOwnVersion(Operation operation) =>
        operation.Reply is { Status: OpStatus.Ok }
        && operation.Steps.Any(static step => step.IsWrite && step is not (TruncateOp or RemoveOp));
}
