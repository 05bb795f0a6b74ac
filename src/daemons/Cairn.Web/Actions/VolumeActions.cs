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

    public static ConsoleAction[] All { get; } =
    [new("volume create", "Create volume", [Volume, Size], static async c =>
        {
            (VolumePath path, long size) = (ParsePath(c["volume"]), c.Arguments.GetBytes("size")!.Value);
            VolumePool pool = await c.Admin.Volumes.OpenPoolAsync(path.Pool, c.Token);
            return ActionPlan.WithResult(
                token => pool.CreateAsync(path.Name, size, 0, token),
                $"created volume {path}",
                "It uses no space until data is written."
            );
        }), OnVolume("volume resize", "Grow", [Size], static (c, pool, volume) => ActionPlan.WithResult(token => pool.ResizeAsync(volume, c.Arguments.GetBytes("size")!.Value, cancellationToken: token), $"resized volume {volume}", c.Arguments.GetBytes("size") >= volume.Size ? $"It has {FormatBytes(volume.Size)} now. It can grow while it is in use." : throw new FormatException($"{volume} already has {FormatBytes(volume.Size)}; only the command line can shrink it"))), OnVolume("volume rm", "Remove volume", [], static (c, pool, volume) => ActionPlan.WithResult(token => pool.RemoveAsync(volume, cancellationToken: token), $"removed volume {volume}", $"{volume} ({FormatBytes(volume.Size)}) moves to the trash. After 7 days, its data and its snapshots are lost for good.") with { Confirm = $"{volume}" }), new("volume trash restore", "Restore from trash", [Volume], static async c =>
        {
            VolumePath path = ParsePath(c["volume"]);
            VolumePool pool = await c.Admin.Volumes.OpenPoolAsync(path.Pool, c.Token);
            return new(async job => $"restored volume {await pool.Trash.RestoreAsync(path.Name, null, job.Token)}");
        }), OnVolume("volume snapshot create", "Take snapshot", [Text("name", "Name").Optional()], static (c, pool, volume) => new(async job => $"created snapshot {await pool.Snapshots.CreateAsync(volume, c.Arguments.Find("name"), job.Token)}", "If the volume is in use, the snapshot is like its state after a power loss.")) with { Positional = static a => [a.IsSet("name") ? $"{a["volume"]}@{a["name"]}" : a["volume"]] }, new("volume snapshot schedule", "Schedule snapshots", [Volume, List("rules", "Keep", "hourly=24 daily=7", "none")], ScheduleAsync), OnSnapshot("volume snapshot rm", "Remove snapshot", [], static (c, pool, snapshot) => ActionPlan.WithResult(token => pool.Snapshots.RemoveAsync(snapshot.Volume, [$"{snapshot.Id}"], false, token), $"removed snapshot {snapshot}", $"The volume's state of {snapshot.Created:u} is lost for good.") with { Confirm = snapshot.Label }), OnSnapshot("volume clone", "Clone", [Text("new", "New volume", "POOL/NAME")], static (c, pool, snapshot) =>
        {
            VolumePath to = ParsePath(c["new"]);
            return ActionPlan.WithResult(
                async token =>
                    await pool.Clones.CreateAsync(
                        snapshot.Volume,
                        $"{snapshot.Id}",
                        to.Name,
                        await c.Admin.Volumes.OpenPoolAsync(to.Pool, token),
                        token
                    ),
                $"created volume {to} from {snapshot}",
                "The clone can be used at once, and shares its data until it is written."
            );
        }), OnSnapshot("volume restore", "Restore", [], static (c, pool, snapshot) => new(async job => $"restored {snapshot}" + (await pool.Snapshots.RestoreAsync(snapshot.Volume, $"{snapshot.Id}", false, job.Progress, job.Token) is { } before && before.Id != snapshot.Id ? $"; the previous contents are in snapshot {before.Label}" : ""), $"The volume loses everything that was written after {snapshot.Created:u}. It must not be in use.", $"Its size becomes that of the snapshot, {FormatBytes(snapshot.Volume.Size)}.", "Its present contents are saved as a new snapshot first.") { Confirm = $"{snapshot.Volume.Pool}/{snapshot.Volume.Name}" }) with { IsLong = true }];

    public static async Task<(VolumePool Pool, VolumeInfo Volume)> FindAsync(PlanContext c)
    {
        VolumePath path = ParsePath(c["volume"]);
        VolumePool pool = await c.Admin.Volumes.OpenPoolAsync(path.Pool, c.Token);
        return (pool, await pool.GetAsync(path.Name, c.Token));
    }

    private static ConsoleAction OnVolume(
        string command,
        string title,
        ActionField[] fields,
        Func<PlanContext, VolumePool, VolumeInfo, ActionPlan> plan
    ) => new(command, title, [Volume, .. fields], async c =>
        {
            (VolumePool pool, VolumeInfo volume) = await FindAsync(c);
            return plan(c, pool, volume) with { Identity = volume.Id };
        });

    private static ConsoleAction OnSnapshot(
        string command,
        string title,
        ActionField[] fields,
        Func<PlanContext, VolumePool, VolumeSnapshot, ActionPlan> plan
    ) => new(command, title, [Snapshot, .. fields], async c =>
        {
            VolumePath path = ParsePath(c["snapshot"], hasSnapshot: true);
            VolumePool pool = await c.Admin.Volumes.OpenPoolAsync(path.Pool, c.Token);
            VolumeSnapshot snapshot = await pool.Snapshots.GetAsync(path.Name, path.Snapshot!, c.Token);
            return plan(c, pool, snapshot) with { Identity = $"{snapshot.Volume.Id}@{snapshot.Id}" };
        });

    private static async Task<ActionPlan> ScheduleAsync(PlanContext c)
    {
        (VolumePool pool, VolumeInfo volume) = await FindAsync(c);
        int existing = (await pool.Snapshots.ListAsync(volume, c.Token)).Count(static snapshot => snapshot.IsScheduled);
        SnapshotRule[] rules = c.Arguments.GetList("rules") is var given and not ["none"]
            ? [.. given.Select(SnapshotRule.Parse)]
            : [];
        return new(
            async job =>
                await pool.Snapshots.SetRulesAsync(volume, rules, job.Token) is > 0 and var expired
                    ? $"changed the schedule; its next run removes {Pluralize(expired, "existing snapshot")}"
                    : "changed the schedule",
            rules.Length == 0 ? "The schedule stops, and its snapshots are kept."
                : existing == 0 ? "The cluster takes a snapshot in each period, and removes the oldest."
                : $"These rules replace the present ones. Of {Pluralize(existing, "scheduled snapshot")}, any that they do not keep are lost."
        )
        {
            Confirm = rules.Length > 0 && existing > 0 ? $"{volume}" : null,
            Identity = volume.Id,
        };
    }
}
