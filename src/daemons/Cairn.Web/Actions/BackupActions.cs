using Cairn.Admin.Operations;
using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Common;
using Cairn.Volumes;
using static Cairn.Web.Actions.ActionField;
using static Cairn.Web.Queries.QueryCatalog;

namespace Cairn.Web.Actions;

/// <summary>
/// The actions on backups. Targets are added with the command line, which has their credentials and keys.
/// </summary>
internal static class BackupActions
{
    private static readonly ActionField Target = Text("target", "Target");
    private static readonly ActionField Policy = Text("policy", "Policy");
    private static readonly ActionField NewVolume = Text("--volume", "New volume", "POOL/NAME").Required();
    private static readonly ActionField Rules = List("rules", "Keep", "hourly=24 daily=7");
    private static readonly ActionField Sources = List("--from", "Pools, volumes or buckets").Required();

    public static ConsoleAction[] All { get; } =
    [
        new("backup create", "Back up now", [Target, VolumeActions.Volume], PlanBackupAsync) { IsLong = true },
        new("backup restore", "Restore backup", [Target, Text("backup", "Backup"), NewVolume], PlanRestoreAsync)
        {
            IsLong = true,
        },
        new("backup policy add", "Add policy", [Policy, Target, Rules, Sources], PlanNewPolicyAsync),
        new("backup policy rm", "Remove policy", [Policy], PlanPolicyRemovalAsync),
    ];

    private static async Task<ActionPlan> PlanBackupAsync(PlanContext context)
    {
        string targetName = context["target"];
        BackupCatalog catalog = await OpenCatalogAsync(context, context.Token);
        IReadOnlyList<BackupTarget> targets = await catalog.ListTargetsAsync(context.Token);
        BackupTarget target = targets.FirstOrDefault(t => t.Name == targetName)
            ?? throw new AdminException(ErrorCode.NotFound, $"target '{targetName}' does not exist");

        string effect = $"The changes since its last backup are copied to {target.Url}.";
        string source = context["volume"];
        if (BucketPath.IsBucket(source))
        {
            string name = BucketPath.GetName(source);
            return new ActionPlan(run => BackUpBucketAsync(context, name, run), effect) { Identity = target.Url };
        }

        (_, VolumeInfo volume) = await VolumeActions.FindAsync(context);
        return new ActionPlan(run => BackUpAsync(context, volume, run), effect)
        {
            Identity = $"{volume.Id} {target.Url}",
        };
    }

    private static async Task<string> BackUpAsync(PlanContext context, VolumeInfo volume, ActionRun run)
    {
        StartedOperation<IReadOnlyList<BackupResult>> backup = await context.Admin.Backups.BeginBackupAsync(
            context["target"],
            volume,
            cancellationToken: run.Token
        );
        return await run.LeaveOrRunAsync(backup);
    }

    private static async Task<string> BackUpBucketAsync(PlanContext context, string bucket, ActionRun run)
    {
        StartedOperation<IReadOnlyList<BackupResult>> backup = await context.Admin.Backups.BeginBucketBackupAsync(
            context["target"],
            bucket,
            cancellationToken: run.Token
        );
        return await run.LeaveOrRunAsync(backup);
    }

    private static async Task<ActionPlan> PlanRestoreAsync(PlanContext context)
    {
        VolumePath path = ParsePath(context["volume"]);
        BackupCatalog catalog = await OpenCatalogAsync(context, context.Token);
        using BackupRepository target = await catalog.OpenTargetAsync(context["target"], context.Token);
        BackupInfo backup = await target.GetAsync(context["backup"], context.Token);

        return new ActionPlan(
            run => RestoreAsync(context, path, run),
            $"The new volume gets the state of {backup.Volume} at {backup.Created:u}."
        );
    }

    private static async Task<string> RestoreAsync(PlanContext context, VolumePath path, ActionRun run)
    {
        VolumePool pool = await context.Admin.Volumes.OpenPoolAsync(path.Pool, run.Token);
        StartedOperation<VolumeInfo> restore = await context.Admin.Backups.BeginRestoreAsync(
            context["target"],
            context["backup"],
            pool,
            path.Name,
            cancellationToken: run.Token
        );
        return await run.LeaveOrRunAsync(restore);
    }

    private static async Task<ActionPlan> PlanNewPolicyAsync(PlanContext context)
    {
        BackupPolicy policy = new(
            Name: context["policy"],
            Target: context["target"],
            Rules: context.Arguments.GetList("rules"),
            Sources: context.Arguments.GetList("from"),
            Labels: new Dictionary<string, string>()
        );
        List<string> effects = ["The service cairn-backup carries it out, and gets read access to these pools."];

        BackupCatalog catalog = await OpenCatalogAsync(context, context.Token);
        string? expiry = await catalog.PreviewExpiryAsync(policy, context.Token);
        if (expiry is not null)
        {
            effects.Add($"Warning: {expiry}.");
        }

        return ActionPlan.WithResult(
            token => context.Admin.Backups.AddPolicyAsync(policy, replace: false, token),
            $"added policy {policy.Name}",
            effects
        );
    }

    private static async Task<ActionPlan> PlanPolicyRemovalAsync(PlanContext context)
    {
        BackupCatalog catalog = await OpenCatalogAsync(context, context.Token);
        ResourceReference policy = await catalog.ResolvePolicyAsync(context["policy"], context.Token);

        ActionPlan plan = ActionPlan.WithResult(
            token => catalog.RemovePolicyAsync(policy, token),
            $"removed policy {policy}",
            "Its volumes are no longer backed up. The existing backups are kept."
        );
        return plan.BoundTo(policy).WithConfirmation(policy.Name);
    }

    private static Task<BackupCatalog> OpenCatalogAsync(PlanContext context, CancellationToken token) =>
        context.Admin.Backups.OpenAsync(create: false, token);
}
