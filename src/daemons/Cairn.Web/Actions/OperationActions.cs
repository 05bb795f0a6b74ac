using Cairn.Admin.Operations;

namespace Cairn.Web.Actions;

/// <summary>The actions on operations of all kinds.</summary>
internal static class OperationActions
{
    private static readonly ActionField Id = ActionField.Text("id", "Operation");

    public static ConsoleAction[] All { get; } =
    [
        new("operation cancel", "Cancel operation", [Id], PlanCancellationAsync) { FixedOptions = ["--no-wait"] },
        new("operation resume", "Resume operation", [Id], PlanResumptionAsync) { FixedOptions = ["--no-wait"] },
    ];

    private static async Task<ActionPlan> PlanCancellationAsync(PlanContext context)
    {
        OperationInfo operation = await FindAsync(context);
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Operations.CancelAsync(operation.Id, force: false, token),
            DescribeCancellation(operation.Type)
        );

        // Only a drain can be undone after it has completed.
        bool isTooLate = operation.EndedUnixMs != 0 && operation.Type != OperationType.Drain;
        return isTooLate ? RefuseAsEnded(plan, operation) : plan;
    }

    private static string DescribeCancellation(OperationType type) =>
        type switch
        {
            OperationType.Drain or OperationType.Replace or OperationType.Retire or OperationType.RemoveHost =>
                "The weights of its OSDs are restored, and data that has moved moves back.",
            OperationType.RotateCa => "The rotation is aborted, and the cluster keeps its previous CA.",
            OperationType.Import or OperationType.Copy or OperationType.BackupRestore =>
                "The unfinished new volume is removed.",
            OperationType.Move => "The volume stays in its present pool, and the unfinished copy is removed.",
            OperationType.Restore or OperationType.ImportDiff =>
                "The volume gets its previous contents back, and cannot be used until then.",
            OperationType.Shrink => "The volume keeps its new size. Its next resize frees the rest of the space.",
            OperationType.Flatten => "The volume remains a clone, and keeps the data that has been copied into it.",
            OperationType.Mirror => "This synchronization stops. The next one still starts on schedule.",
            OperationType.Export => "The export stops, and its output is incomplete.",
            OperationType.Backup => "This backup stops. Earlier backups are kept, and policies continue to apply.",
            OperationType.BackupVerify => "The verification stops. No backup is removed.",
            OperationType.Scrub =>
                "Nothing more is requested. The OSDs still run the scrubs and repairs that they have accepted.",
            OperationType.BucketCopy => "The copy stops. What it has copied is kept, and a repetition continues it.",
            OperationType.S3Maintenance => "This pass stops. A gateway starts the next one within minutes.",
            _ => throw new AdminException(ErrorCode.UpgradeRequired, "this console is too old for that operation"),
        };

    private static async Task<ActionPlan> PlanResumptionAsync(PlanContext context)
    {
        OperationInfo operation = await FindAsync(context);
        ActionPlan plan = new(ResumeAsync, "If it has stopped, the cluster continues it.");
        if (operation.EndedUnixMs != 0)
        {
            return RefuseAsEnded(plan, operation);
        }

        if (!operation.HasSuccessor)
        {
            string reason =
                $"the cluster cannot continue operation {operation.Id} by itself; "
                + "repeat the command or the action that has started it";
            return plan with { Verdict = new Verdict(reason), Effects = [] };
        }

        return plan;

        async Task<string> ResumeAsync(ActionRun run)
        {
            CommandOutcome outcome = await context.Admin.Operations.ResumeAsync(operation.Id, run.Token);
            run.Operation = operation.Id;
            return outcome.Message;
        }
    }

    private static ActionPlan RefuseAsEnded(ActionPlan plan, OperationInfo operation) =>
        plan with
        {
            Verdict = new Verdict($"operation {operation.Id} has already ended"),
            Effects = [],
        };

    private static Task<OperationInfo> FindAsync(PlanContext context)
    {
        ulong id = (ulong)context.Arguments.GetNumber("id")!;
        return context.Admin.Operations.GetAsync(id, context.Token);
    }
}
