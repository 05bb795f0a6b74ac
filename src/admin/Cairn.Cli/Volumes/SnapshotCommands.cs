using Cairn.Admin.Operations;
using Cairn.Admin.Volumes;
using Cairn.Cli.Commands;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;
using static Cairn.Cli.Volumes.VolumeCommands;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume snapshot`, and the commands that use snapshots.</summary>
internal static class SnapshotCommands
{
    public static Command[] All => [Snapshots, Restore, Clone, Flatten, Diff];

    private static Command Snapshots =>
        Group(
            "snapshot",
            "Manage volume snapshots. A snapshot uses space only for data that is overwritten after it is taken.",
            DefineCreate(),
            DefineList(),
            DefineRemove(),
            DefineSchedule(),
            DefineRetention()
        );

    private static Command Restore =>
        Define(
            "restore rollback",
            "Restore a volume to a snapshot. The volume must not be in use. "
                + "Its current contents are saved as a new snapshot, so that the restore can be undone.",
            PathOf(
                "volume",
                "Snapshot to restore, as POOL/NAME@SNAPSHOT. With --at, specify only POOL/NAME.",
                VolumePathKind.VolumeOrSnapshot
            ),
            Value<DateTimeOffset?>(
                "--at TIME",
                "Use the newest snapshot taken at or before this time, for example \"yesterday 14:00\", "
                    + "\"2026-12-21 14:00\" or \"2h ago\".",
                static text => ParseTime(text, TimeProvider.System)
            ),
            Evict("Restore the volume even if it is open."),
            OperationCommands.NoWait,
            RestoreAsync
        );

    private static Command Clone =>
        Define(
            "clone",
            "Clone a snapshot into a new volume. "
                + "The clone can be used immediately, and uses space only for the data that is written to it.",
            PathOf("snapshot", "Source snapshot, as POOL/NAME@SNAPSHOT.", VolumePathKind.Snapshot),
            PathOf("new", "Volume to create, as POOL/NAME."),
            CloneAsync
        );

    private static Command Flatten =>
        Define(
            "flatten",
            "Flatten a cloned volume by copying the remaining data from its parent, "
                + "so that the parent can be removed. The volume can be in use.",
            PathOf("volume", "Cloned volume, as POOL/NAME."),
            OperationCommands.NoWait,
            FlattenAsync
        );

    private static Command Diff =>
        Define(
            "diff",
            "List the extents of a volume that changed since a snapshot, at 4 KiB granularity.",
            PathOf("from", "Earlier snapshot, as POOL/NAME@SNAPSHOT.", VolumePathKind.Snapshot),
            PathOf("to", "Later snapshot. Default: the volume's current contents.", VolumePathKind.VolumeOrSnapshot)
                .Optional(),
            DiffAsync
        );

    private static Command DefineCreate() =>
        Define(
            "create",
            "Create a snapshot of one or more volumes, even while they are in use.",
            Paths(
                "volume",
                "Volumes to snapshot atomically, as POOL/NAME. Append @SNAPSHOT to the first volume to name the "
                    + "snapshots; otherwise the snapshots are identified by number.",
                VolumePathKind.VolumeOrSnapshot
            ),
            Flag(
                "--freeze",
                "Flush and briefly freeze the file systems that are mounted from these volumes on this host."
            ),
            CreateAsync
        );

    /// <summary>Snapshots volumes atomically. The first path gives all snapshots their name, if it has one.</summary>
    private static async Task CreateAsync(Invocation cli, VolumePath[] paths, bool freeze)
    {
        string? name = paths[0].Snapshot;
        VolumePath? conflicting = paths.FirstOrDefault(path => path.Snapshot is not null && path.Snapshot != name);
        if (conflicting is not null)
        {
            throw Usage(
                $"snapshots that are created together must have the same name, but {conflicting} has a different name"
            );
        }

        IReadOnlyList<VolumeSnapshot> created = await cli.Admin.Volumes.CreateSnapshotsAsync(
            paths,
            name,
            freeze,
            cli.Token
        );
        IReadOnlyList<SnapshotView> views = [.. created.Select(static snapshot => SnapshotView.From(snapshot))];
        await cli.Show(views, static all => all.Select(static view => $"created snapshot {view.Volume}@{view.Label}"));
    }

    private static Command DefineList() =>
        Define(
            "ls",
            "List a volume's snapshots, each with the space of the data that no newer snapshot or the volume shares.",
            VolumeCommands.Volume,
            ListAsync
        );

    private static async Task ListAsync(Invocation cli, VolumePath path)
    {
        VolumeReport report = await cli.Admin.Volumes.GetAsync(path, countSpace: true, cli.Token);
        IReadOnlyList<SnapshotView> views = VolumeView.From(report).Snapshots!;
        await cli.Show(views, SnapshotView.Format);
    }

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove snapshots. Their space is freed in the background.",
            Paths("snapshot", "Snapshots, as POOL/NAME@SNAPSHOT.", VolumePathKind.Snapshot),
            Evict("Remove a snapshot even if it is open."),
            RemoveAsync
        );

    private static async Task RemoveAsync(Invocation cli, VolumePath[] paths, bool force)
    {
        foreach (IGrouping<VolumePath, VolumePath> snapshots in paths.GroupBy(static path => path.Volume))
        {
            VolumePath volume = snapshots.Key;
            string[] labels = [.. snapshots.Select(static path => path.Snapshot!).Distinct()];

            VolumePool pool = await OpenAsync(cli, volume);
            await pool.Snapshots.RemoveAsync(volume.Name, labels, force, cli.Token);
            await Show(cli, $"removed {string.Join(", ", snapshots)}");
        }
    }

    private static Command DefineSchedule() =>
        Define(
            "schedule",
            "Set or show a volume's snapshot schedule. "
                + "The cluster creates snapshots automatically and removes them as they expire.",
            VolumeCommands.Volume,
            Texts(
                    "rule",
                    "Retention rules, such as hourly=24 daily=7 weekly=4 monthly=12 yearly=5 or 15m=8. Periods are "
                        + "based on UTC. The specified rules replace the current ones. Use 'none' to stop the "
                        + "schedule and keep its snapshots. If no rules are specified, the current rules are shown."
                )
                .Optional(),
            ScheduleAsync
        );

    /// <summary>Replaces a volume's schedule if any rules are given, and then shows the current schedule.</summary>
    private static async Task ScheduleAsync(Invocation cli, VolumePath path, string[]? givenRules)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);

        int expired = 0;
        if (givenRules!.Length > 0)
        {
            SnapshotRule[] newRules = givenRules is ["none"] ? [] : [.. givenRules.Select(ParseRule)];
            expired = await pool.Snapshots.SetRulesAsync(volume, newRules, cli.Token);
        }

        IReadOnlyList<SnapshotRule> currentRules = await pool.Snapshots.GetRulesAsync(volume, cli.Token);
        string[] ruleTexts = [.. currentRules.Select(static rule => $"{rule}")];
        await cli.Show(new SnapshotScheduleView($"{volume}", ruleTexts, expired), FormatSchedule);
    }

    private static IEnumerable<string> FormatSchedule(SnapshotScheduleView schedule)
    {
        if (schedule.Rules.Count == 0)
        {
            return [$"volume {schedule.Volume} has no snapshot schedule"];
        }

        string line = $"snapshot schedule for {schedule.Volume}: {string.Join(' ', schedule.Rules)}";
        if (schedule.Expired > 0)
        {
            line += $"; the next scheduled run will remove {Pluralize(schedule.Expired, "existing snapshot")}";
        }

        return [line];
    }

    private static Command DefineRetention() =>
        Define(
            "retention",
            "Set or show the rules by which a standby's restore points expire. "
                + "The cluster that sends them adds the rules of its policies, but cannot shorten any.",
            VolumeCommands.Volume,
            Texts(
                    "rule",
                    "Retention rules, such as 15m=8 daily=7, which replace the current ones and apply to all restore "
                        + "points from the next backup on. Use 'none' to keep all that exist. If no rules are "
                        + "specified, the current rules are shown."
                )
                .Optional(),
            RetentionAsync
        );

    private static async Task RetentionAsync(Invocation cli, VolumePath path, string[]? givenRules)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
        if (givenRules!.Length > 0)
        {
            SnapshotRule[] newRules = givenRules is ["none"] ? [] : [.. givenRules.Select(ParseRule)];
            await pool.Mirrors.SetRetentionAsync(volume, newRules, cli.Token);
        }

        MirrorRetention retention = await pool.Mirrors.GetRetentionAsync(volume, cli.Token);
        string[] ruleTexts = [.. retention.Rules.Select(static rule => $"{rule}")];
        await cli.Show(new RetentionView($"{volume}", ruleTexts, retention.ExemptSnapshots), FormatRetention);
    }

    private static IEnumerable<string> FormatRetention(RetentionView retention)
    {
        if (retention.Rules.Count == 0)
        {
            return [$"volume {retention.Volume} has no retention rules, so its restore points do not expire"];
        }

        string line = $"retention of {retention.Volume}: {string.Join(' ', retention.Rules)}";
        if (retention.Exempt > 0)
        {
            line +=
                $"; until you set the rules here, they do not apply to {Pluralize(retention.Exempt, "older snapshot")}";
        }

        return [line];
    }

    /// <summary>
    /// Restores a volume to a snapshot, which is either named in the path or is the newest one at the given time.
    /// </summary>
    private static async Task RestoreAsync(
        Invocation cli,
        VolumePath path,
        DateTimeOffset? time,
        bool force,
        bool noWait
    )
    {
        bool hasSnapshot = path.Snapshot is not null;
        bool hasTime = time is not null;
        if (hasSnapshot == hasTime)
        {
            throw Usage("specify either a snapshot (POOL/NAME@SNAPSHOT) or a time (--at)");
        }

        VolumePool pool = await OpenAsync(cli, path);
        VolumeSnapshot target = time is null
            ? await pool.Snapshots.GetAsync(path.Name, path.Snapshot!, cli.Token)
            : await pool.Snapshots.FindAsync(path.Name, time.Value, cli.Token);

        // The restore saves the volume's previous contents as an undo snapshot, which is null if none was needed.
        StartedOperation<VolumeSnapshot?> restore = await cli.Admin.Volumes.BeginRestoreAsync(target, force, cli.Token);
        await OperationCommands.RunAsync(cli, path.Name, restore, noWait, (undo, _) =>
            ShowRestoreAsync(cli, pool, target, undo)
        );
    }

    /// <summary>Reports a completed restore, and how to undo it if that is possible.</summary>
    /// <param name="target">The snapshot that the volume was restored to.</param>
    /// <param name="undo">A snapshot of the contents before the restore, or null if there is none.</param>
    private static async Task ShowRestoreAsync(
        Invocation cli,
        VolumePool pool,
        VolumeSnapshot target,
        VolumeSnapshot? undo
    )
    {
        // The volume may have been renamed during the restore. The target was looked up before that, so the name is
        // taken from the undo snapshot that the restore has returned, or else is read again.
        VolumeInfo restored = undo?.Volume ?? await pool.GetAsync(target.Volume, cli.Token);
        RestoreResultView result = RestoreResultView.From(restored, target, undo);

        string created = FormatTimestamp(result.CreatedUnixMs);
        string message = $"restored volume {result.Volume} to snapshot {result.Snapshot} ({created})";
        // If the undo snapshot is the target itself, restoring it again would undo nothing.
        bool canUndo = undo is not null && undo.Id != target.Id;
        if (canUndo)
        {
            message += $"; to undo, run 'cairn volume restore {undo}'";
        }

        await cli.Show(result, _ => [message]);
    }

    private static async Task CloneAsync(Invocation cli, VolumePath source, VolumePath destination)
    {
        VolumePool sourcePool = await OpenAsync(cli, source);
        VolumePool destinationPool = await OpenAsync(cli, destination);
        VolumeInfo clone = await sourcePool.Clones.CreateAsync(
            source.Name,
            source.Snapshot!,
            destination.Name,
            destinationPool,
            cli.Token
        );
        await Show(cli, clone, $"created volume {clone} from {source}");
    }

    private static async Task FlattenAsync(Invocation cli, VolumePath path, bool noWait)
    {
        (_, VolumeInfo clone) = await FindAsync(cli, path);
        StartedOperation<VolumeInfo> flatten = await cli.Admin.Volumes.BeginFlattenAsync(clone, cli.Token);
        await OperationCommands.RunAsync(cli, path.Name, flatten, noWait, (volume, _) => ShowFlattened(cli, volume));
    }

    private static Task ShowFlattened(Invocation cli, VolumeInfo volume)
    {
        string note = volume.IsClone ? "; snapshots taken before flattening still depend on the parent" : "";
        return Show(cli, volume, $"flattened volume {volume}{note}");
    }

    private static async Task DiffAsync(Invocation cli, VolumePath from, VolumePath? to)
    {
        if (to is not null && to.Volume != from.Volume)
        {
            throw Usage("both snapshots must belong to the same volume");
        }

        IReadOnlyList<VolumeExtent> changes = await cli.Admin.Volumes.ListChangesAsync(from, to?.Snapshot, cli.Token);
        IReadOnlyList<DiffExtentView> views = [.. changes.Select(ToView)];
        await cli.Show(views, FormatExtents);
    }

    private static DiffExtentView ToView(VolumeExtent extent) =>
        new(extent.Offset, extent.Length, extent.IsData ? "data" : "zero");

    private static IEnumerable<string> FormatExtents(IReadOnlyList<DiffExtentView> extents) =>
        TextTable.Format(">OFFSET|>LENGTH|TYPE", extents, static extent => [extent.Offset, extent.Length, extent.Type]);

    private static SnapshotRule ParseRule(string text)
    {
        try
        {
            return SnapshotRule.Parse(text);
        }
        catch (FormatException e)
        {
            throw Usage(e.Message);
        }
    }

    private static DateTimeOffset ParseTime(string text, TimeProvider clock)
    {
        DateTimeOffset? parsed = PastTimeParser.Parse(text, clock.GetLocalNow());
        if (parsed is null)
        {
            throw Invalid("time", text, "a value such as \"yesterday 14:00\", \"2026-12-21 14:00\" or \"2h ago\"");
        }

        DateTimeOffset time = parsed.Value;
        if (PastTimeParser.IsAmbiguous(text, time, clock.LocalTimeZone))
        {
            throw Usage(
                $"the time '{text}' occurred twice, because daylight saving time ended; add the UTC offset, "
                    + $"as in {FormatTimestamp(time.ToUnixTimeMilliseconds())}"
            );
        }

        return time;
    }
}

/// <param name="Before">
/// The snapshot of the volume's contents before the restore, or null if it only undid an import.
/// </param>
internal sealed record RestoreResultView(string Volume, string Snapshot, long CreatedUnixMs, string? Before)
{
    /// <param name="restored">The volume, or one of its snapshots, as it is named after the restore.</param>
    public static RestoreResultView From(VolumeInfo restored, VolumeSnapshot target, VolumeSnapshot? before) =>
        new($"{restored.Pool}/{restored.Name}", target.Label, target.Created.ToUnixTimeMilliseconds(), before?.Label);
}

/// <param name="Type">"data", or "zero" if the range is no longer allocated.</param>
internal sealed record DiffExtentView(long Offset, long Length, string Type);

/// <param name="Expired">The number of existing snapshots that new rules do not retain.</param>
internal sealed record SnapshotScheduleView(string Volume, IReadOnlyList<string> Rules, int Expired);

/// <param name="Exempt">The number of restore points that are older than the first rule, and so do not expire.</param>
internal sealed record RetentionView(string Volume, IReadOnlyList<string> Rules, int Exempt);
