using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports the operations that have failed, are interrupted or have stalled, whatever their kind.</summary>
internal static class OperationHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckHalted(input, checks);
        CheckStalled(input, checks);
    }

    private static void CheckHalted(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (OperationRecord operation in input.State.Operations.Active)
        {
            bool needsPerson = operation.IsHalted && CanAffectHealth(input, operation);
            if (!needsPerson && !operation.HasLastingError)
            {
                continue;
            }

            bool hasFailed = operation.Phase == OperationPhase.Failed || operation.HasLastingError;
            string problem = hasFailed ? $"has failed: {operation.Outcome}" : "was interrupted";
            string retry = needsPerson ? "" : "; it is being retried";
            string detail = $"{OperationAdvice.GetTitle(operation)} {problem}{retry}";
            findings.Add(new Finding(HealthSubjectKind.Operation, $"{operation.Id}", detail));
        }

        checks.AddIfAny("OPERATION_FAILED", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} operation(s) have failed or were interrupted"
        );
    }

    private static void CheckStalled(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach ((ulong id, string blocker) in input.StalledOperations)
        {
            OperationRecord? operation = input.State.Operations.Find(id);
            if (operation is null || !CanAffectHealth(input, operation))
            {
                continue;
            }

            string reason = blocker.Length > 0 ? blocker : "its process reports no progress";
            string detail = $"{OperationAdvice.GetTitle(operation)}: {reason}";
            findings.Add(new Finding(HealthSubjectKind.Operation, $"{id}", detail));
        }

        checks.AddIfAny("OPERATION_STALLED", HealthSeverity.HealthWarn, findings, static count =>
            $"{count} operation(s) are making no progress"
        );
    }

    private static bool CanAffectHealth(HealthInput input, OperationRecord operation)
    {
        bool hasLostRunner = operation.Phase is OperationPhase.Interrupted or OperationPhase.Queued;
        if (hasLostRunner && operation.Request.Expendable)
        {
            return false;
        }

        if (operation.Kind != OperationKind.Export)
        {
            return true;
        }

        // A client that can only read must not be able to raise a warning.
        CatalogView owner = new(input.Map, input.State.Volumes, operation.Owner);
        return owner.Allows(VolumeAccess.Use, operation.Request.Volume.Pool, operation.Request.Volume.Id);
    }
}
