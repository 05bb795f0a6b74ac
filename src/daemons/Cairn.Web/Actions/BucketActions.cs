using Cairn.Admin.S3;
using Cairn.Common;
using static Cairn.Web.Actions.ActionField;

namespace Cairn.Web.Actions;

/// <summary>The actions that transfer, empty and remove an S3 bucket. None of them overrides an object lock.</summary>
internal static class BucketActions
{
    private static readonly ActionField Bucket = Text("bucket", "Bucket");
    private static readonly S3DeletionOptions Confirmed = new(Confirm: true);

    public static ConsoleAction[] All { get; } =
    [
        new("s3 bucket transfer", "Transfer", [Bucket, Text("user", "New owner")], PlanTransferAsync)
        {
            IsLong = true,
            ManagesAccess = true,
        },
        new("s3 bucket empty", "Empty", [Bucket], PlanEmptyingAsync)
        {
            IsLong = true,
            FixedOptions = ["--yes-i-really-mean-it"],
        },
        new("s3 bucket rm", "Remove bucket", [Bucket], PlanRemovalAsync)
        {
            IsLong = true,
            FixedOptions = ["--yes-i-really-mean-it"],
        },
    ];

    private static async Task<ActionPlan> PlanTransferAsync(PlanContext context)
    {
        ResourceReference bucket = await context.Admin.S3.ResolveBucketAsync(context["bucket"], context.Token);
        ResourceReference user = await context.Admin.S3.ResolveUserAsync(context["user"], context.Token);
        return new ActionPlan(
            TransferAsync,
            $"The bucket, and its owner's objects, uploads and ACL grants in it, pass to {user}.",
            "The bucket's policy stays, even if it gives the previous owner access."
        )
        {
            Identity = $"{bucket.Identity}/{user.Identity}",
        };

        async Task<string> TransferAsync(ActionRun run)
        {
            S3TransferResult result = await context.Admin.S3Buckets.TransferAsync(bucket, user, run.Token);
            return string.Join("; ", result.RemainingAccess.Prepend($"the bucket {bucket} belongs to {user}"));
        }
    }

    private static Task<ActionPlan> PlanEmptyingAsync(PlanContext context) =>
        PlanDeletionAsync(
            context,
            context.Admin.S3Buckets.EmptyAsync,
            "emptied",
            "The bucket refuses writes until it is empty, and keeps its configuration."
        );

    private static Task<ActionPlan> PlanRemovalAsync(PlanContext context) =>
        PlanDeletionAsync(
            context,
            context.Admin.S3Buckets.RemoveAsync,
            "removed",
            "Its configuration is lost too, and any user can then take its name."
        );

    private static async Task<ActionPlan> PlanDeletionAsync(
        PlanContext context,
        Func<ResourceReference, S3DeletionOptions, CancellationToken, Task> delete,
        string verb,
        string outcome
    )
    {
        S3BucketDetails details = await context.Admin.S3Buckets.GetAsync(context["bucket"], context.Token);
        S3BucketInfo info = details.Bucket;
        string amount = info.Damage is null
            ? $"{FormatBytes(info.Bytes)} in {info.Objects} version(s)"
            : "an unknown amount of data";
        List<string> effects = [$"Everything that {info.Owner} has in the bucket is lost for good: {amount}.", outcome];
        if (details.HasObjectLock)
        {
            effects.Add(
                "That includes versions that are locked in governance mode. If any is in compliance mode or has a "
                    + "legal hold, nothing is deleted."
            );
        }

        ResourceReference bucket = new(info.Name, details.Id);
        ActionPlan plan = ActionPlan.WithResult(
            token => delete(bucket, Confirmed, token),
            $"{verb} the bucket {bucket}",
            effects
        );
        return plan.BoundTo(bucket).WithConfirmation(bucket.Name);
    }
}
