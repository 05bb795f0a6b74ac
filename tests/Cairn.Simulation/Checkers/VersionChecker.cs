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
    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        foreach (var (id, operations) in simCluster.Operations.ByObject)
        {
            // A truncate may change nothing, in which case its reply has the existing version.
            var changes = operations
                .Where(static o =>
                    o.Reply is { Status: OpStatus.Ok }
                    && o.Steps.Any(static s => s.IsWrite && s is not (TruncateOp or RemoveOp))
                )
                .OrderBy(static o => o.Reply!.Version)
                .ToList();
            long latestCallUs = long.MinValue;
            for (int i = 0; i < changes.Count; i++)
            {
                Operation change = changes[i];
                if (i > 0 && changes[i - 1].Reply!.Version == change.Reply!.Version)
                {
                    yield return new Violation(
                        "versions increase",
                        $"object {id}: two writes have the same version:\n    {OperationFormatter.Format(changes[i - 1])}\n    "
                            + $"{OperationFormatter.Format(change)}"
                    );
                }

                if (change.AnsweredUs < latestCallUs)
                {
                    yield return new Violation(
                        "versions increase",
                        $"object {id}: a write was acknowledged before one with a lower version was invoked:\n    "
                            + $"{OperationFormatter.Format(change)}"
                    );
                }

                latestCallUs = Math.Max(latestCallUs, change.InvokedUs);
            }
        }
    }
}
