using Cairn.Admin.Operations;
using Cairn.Admin.Volumes;
using Cairn.Client;
using Cairn.Volumes;
using static Cairn.Web.Actions.ActionField;
using static Cairn.Web.Queries.QueryCatalog;

namespace Cairn.Web.Actions;

/// <summary>
/// The actions on volumes. A plan resolves a name once, and then refers to the volume or the snapshot by its ID.
/// </summary>
internal static class VolumeActions
{
    public static readonly ActionField Volume = Text("volume", "Volume", "POOL/NAME");

    private static readonly ActionField Size = Text("size", "Size", "100GiB");
    private static readonly ActionField Snapshot = Text("snapshot", "Snapshot", "POOL/NAME@SNAPSHOT");
    private static readonly ActionField SnapshotName = Text("name", "Name").Optional();
    private static readonly ActionField Rules = List("rules", "Keep", "hourly=24 daily=7", "none");

    public static ConsoleAction[] All { get; } =
    [
        new("volume create", "Create volume", [Volume, Size], PlanNewVolumeAsync),
        new("volume resize", "Grow", [Volume, Size], PlanResizeAsync),
        new("volume rm", "Remove volume", [Volume], PlanRemovalAsync),
        new("volume trash restore", "Restore from trash", [Volume], PlanTrashRestoreAsync),
        new("volume snapshot create", "Take snapshot", [Volume, SnapshotName], PlanNewSnapshotAsync)
        {
            Positional = FormatNewSnapshot,
        },
        new("volume snapshot schedule", "Schedule snapshots", [Volume, Rules], PlanScheduleAsync),
        new("volume snapshot rm", "Remove snapshot", [Snapshot], PlanSnapshotRemovalAsync),
        new("volume clone", "Clone", [Snapshot, Text("new", "New volume", "POOL/NAME")], PlanCloneAsync),
        new("volume restore", "Restore", [Snapshot], PlanRestoreAsync) { FixedOptions = ["--no-wait"] },
    ];

    /// <summary>Resolves the argument "volume".</summary>
    public static async Task<(VolumePool Pool, VolumeInfo Volume)> FindAsync(PlanContext context)
    {
        VolumePath path = ParsePath(context["volume"]);
        VolumePool pool = await context.Admin.Volumes.OpenPoolAsync(path.Pool, context.Token);
        VolumeInfo volume = await pool.GetAsync(path.Name, context.Token);
        return (pool, volume);
    }

    /// <summary>Resolves the argument "snapshot".</summary>
    private static async Task<(VolumePool Pool, VolumeSnapshot Snapshot)> FindSnapshotAsync(PlanContext context)
    {
        VolumePath path = ParsePath(context["snapshot"], hasSnapshot: true);
        VolumePool pool = await context.Admin.Volumes.OpenPoolAsync(path.Pool, context.Token);
        VolumeSnapshot snapshot = await pool.Snapshots.GetAsync(path.Name, path.Snapshot!, context.Token);
        return (pool, snapshot);
    }

    private static string GetIdentity(VolumeSnapshot snapshot) => $"{snapshot.Volume.Id}@{snapshot.Id}";

    private static async Task<ActionPlan> PlanNewVolumeAsync(PlanContext context)
    {
        VolumePath path = ParsePath(context["volume"]);
        long size = context.Arguments.GetBytes("size")!.Value;
        VolumePool pool = await context.Admin.Volumes.OpenPoolAsync(path.Pool, context.Token);

        return ActionPlan.WithResult(
            token => pool.CreateAsync(path.Name, size, objectSize: 0, token),
            $"created volume {path}",
            "It uses no space until data is written."
        );
    }

    private static async Task<ActionPlan> PlanResizeAsync(PlanContext context)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(context);
        long size = context.Arguments.GetBytes("size")!.Value;
        string currentSize = FormatBytes(volume.Size);
        if (size < volume.Size)
        {
            throw new FormatException($"{volume} already has {currentSize}; only the command line can shrink it");
        }

        ActionPlan plan = ActionPlan.WithResult(
            token => pool.ResizeAsync(volume, size, cancellationToken: token),
            $"resized volume {volume}",
            $"It has {currentSize} now. It can grow while it is in use."
        );
        return plan with { Identity = volume.Id };
    }

    private static async Task<ActionPlan> PlanRemovalAsync(PlanContext context)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(context);
        ActionPlan plan = ActionPlan.WithResult(
            token => pool.RemoveAsync(volume, cancellationToken: token),
            $"removed volume {volume}",
            $"{volume} ({FormatBytes(volume.Size)}) moves to the trash. "
                + "After 7 days, its data and its snapshots are lost for good."
        );
        plan = plan with { Identity = volume.Id };
        return plan.WithConfirmation($"{volume}");
    }

    private static async Task<ActionPlan> PlanTrashRestoreAsync(PlanContext context)
    {
        VolumePath path = ParsePath(context["volume"]);
        VolumePool pool = await context.Admin.Volumes.OpenPoolAsync(path.Pool, context.Token);
        return new ActionPlan(RestoreAsync);

        async Task<string> RestoreAsync(ActionRun run)
        {
            VolumeInfo volume = await pool.Trash.RestoreAsync(path.Name, newName: null, run.Token);
            return $"restored volume {volume}";
        }
    }

    private static async Task<ActionPlan> PlanNewSnapshotAsync(PlanContext context)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(context);
        const string Effect = "If the volume is in use, the snapshot is like its state after a power loss.";
        return new ActionPlan(CreateAsync, Effect) { Identity = volume.Id };

        async Task<string> CreateAsync(ActionRun run)
        {
            string? name = context.Arguments.Find("name");
            VolumeSnapshot snapshot = await pool.Snapshots.CreateAsync(volume, name, run.Token);
            return $"created snapshot {snapshot}";
        }
    }

    private static string[] FormatNewSnapshot(ActionArguments arguments)
    {
        string volume = arguments["volume"];
        return arguments.IsSet("name") ? [$"{volume}@{arguments["name"]}"] : [volume];
    }

    /// <summary>
    /// Plans a new snapshot schedule for a volume, where the rule "none" stops the schedule. If the new rules could
    /// remove existing snapshots, the user must type the volume's name.
    /// </summary>
    private static async Task<ActionPlan> PlanScheduleAsync(PlanContext context)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(context);
        IReadOnlyList<VolumeSnapshot> snapshots = await pool.Snapshots.ListAsync(volume, context.Token);
        int scheduledCount = snapshots.Count(static snapshot => snapshot.IsScheduled);

        string[] ruleTexts = context.Arguments.GetList("rules");
        SnapshotRule[] rules = ruleTexts is ["none"] ? [] : [.. ruleTexts.Select(SnapshotRule.Parse)];

        bool canLoseSnapshots = rules.Length > 0 && scheduledCount > 0;
        ActionPlan plan = new(SetRulesAsync, DescribeSchedule(rules, scheduledCount)) { Identity = volume.Id };
        return canLoseSnapshots ? plan.WithConfirmation($"{volume}") : plan;

        async Task<string> SetRulesAsync(ActionRun run)
        {
            int expired = await pool.Snapshots.SetRulesAsync(volume, rules, run.Token);
            return expired > 0
                ? $"changed the schedule; its next run removes {Pluralize(expired, "existing snapshot")}"
                : "changed the schedule";
        }
    }

    private static string DescribeSchedule(SnapshotRule[] rules, int scheduledCount)
    {
        if (rules.Length == 0)
        {
            return "The schedule stops, and its snapshots are kept.";
        }

        if (scheduledCount == 0)
        {
            return "The cluster takes a snapshot in each period, and removes the oldest.";
        }

        string snapshots = Pluralize(scheduledCount, "scheduled snapshot");
        return $"These rules replace the present ones. Of {snapshots}, any that they do not keep are lost.";
    }

    private static async Task<ActionPlan> PlanSnapshotRemovalAsync(PlanContext context)
    {
        (VolumePool pool, VolumeSnapshot snapshot) = await FindSnapshotAsync(context);
        ActionPlan plan = ActionPlan.WithResult(
            token => pool.Snapshots.RemoveAsync(snapshot.Volume, [$"{snapshot.Id}"], force: false, token),
            $"removed snapshot {snapshot}",
            $"The volume's state of {snapshot.Created:u} is lost for good."
        );
        plan = plan with { Identity = GetIdentity(snapshot) };
        return plan.WithConfirmation(snapshot.Label);
    }

    private static async Task<ActionPlan> PlanCloneAsync(PlanContext context)
    {
        (VolumePool pool, VolumeSnapshot snapshot) = await FindSnapshotAsync(context);
        VolumePath clonePath = ParsePath(context["new"]);
        ActionPlan plan = ActionPlan.WithResult(
            CloneAsync,
            $"created volume {clonePath} from {snapshot}",
            "The clone can be used at once, and shares its data until it is written."
        );
        return plan with { Identity = GetIdentity(snapshot) };

        async Task CloneAsync(CancellationToken token)
        {
            VolumePool clonePool = await context.Admin.Volumes.OpenPoolAsync(clonePath.Pool, token);
            await pool.Clones.CreateAsync(snapshot.Volume, $"{snapshot.Id}", clonePath.Name, clonePool, token);
        }
    }

    private static async Task<ActionPlan> PlanRestoreAsync(PlanContext context)
    {
        (_, VolumeSnapshot snapshot) = await FindSnapshotAsync(context);
        string[] effects =
        [
            $"The volume loses everything that was written after {snapshot.Created:u}. It must not be in use.",
            $"Its size becomes that of the snapshot, {FormatBytes(snapshot.Volume.Size)}.",
            "Its present contents are saved as a new snapshot first.",
        ];
        ActionPlan plan = new(run => RestoreSnapshotAsync(context, snapshot, run), effects)
        {
            Identity = GetIdentity(snapshot),
        };
        return plan.WithConfirmation($"{snapshot.Volume.Pool}/{snapshot.Volume.Name}");
    }

    private static async Task<string> RestoreSnapshotAsync(PlanContext context, VolumeSnapshot snapshot, ActionRun run)
    {
        StartedOperation<VolumeSnapshot?> restore = await context.Admin.Volumes.BeginRestoreAsync(
            snapshot,
            force: false,
            run.Token
        );
        return await run.LeaveOrRunAsync(restore);
    }
}
