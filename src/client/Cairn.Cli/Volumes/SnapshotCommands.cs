using Cairn.Admin.Volumes;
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
            Define(
                "create",
                "Create a snapshot of one or more volumes, even while they are in use.",
                Paths(
                    "volume",
                    "Volumes to snapshot atomically, as POOL/NAME. Append @SNAPSHOT to the first volume to name the snapshots; "
                        + "otherwise the snapshots are identified by number.",
                    hasSnapshot: null
                ),
                Flag(
                    "--freeze",
                    "Flush and briefly freeze the file systems that are mounted from these volumes on this host."
                ),
                async (cli, paths, freeze) =>
                    await cli.Show<IReadOnlyList<SnapshotView>>(
                        paths.FirstOrDefault(p => p.Snapshot is not null && p.Snapshot != paths[0].Snapshot)
                            is { } other
                            ? throw Usage(
                                $"snapshots that are created together must have the same name, but {other} has a different name"
                            )
                            :
                            [
                                .. (
                                    await cli.Admin.Volumes.CreateSnapshotsAsync(
                                        paths,
                                        paths[0].Snapshot,
                                        freeze,
                                        cli.Token
                                    )
                                ).Select(s => SnapshotView.From(s)),
                            ],
                        static created => created.Select(static s => $"created snapshot {s.Volume}@{s.Label}")
                    )
            ),
            Define(
                "ls",
                "List a volume's snapshots. Use 'cairn volume info' to see how much space each one uses.",
                VolumeCommands.Volume,
                async (cli, path) =>
                    await cli.Show<IReadOnlyList<SnapshotView>>(
                        [
                            .. (await (await OpenAsync(cli, path)).Snapshots.ListAsync(path.Name, cli.Token)).Select(
                                s => SnapshotView.From(s)
                            ),
                        ],
                        SnapshotView.Format
                    )
            ),
            Define(
                "rm",
                "Remove snapshots. Their space is freed in the background.",
                Paths("snapshot", "Snapshots, as POOL/NAME@SNAPSHOT.", hasSnapshot: true),
                Evict("Remove a snapshot even if it is open."),
                async (cli, paths, force) =>
                {
                    foreach (IGrouping<VolumePath, VolumePath> group in paths.GroupBy(static p => p.Volume))
                    {
                        string[] labels = [.. group.Select(static p => p.Snapshot!).Distinct()];
                        await (await OpenAsync(cli, group.Key)).Snapshots.RemoveAsync(
                            group.Key.Name,
                            labels,
                            force,
                            cli.Token
                        );
                        await Show(cli, $"removed {string.Join(", ", group)}");
                    }
                }
            ),
            Define(
                "schedule",
                "Set or show a volume's snapshot schedule. The cluster creates snapshots automatically and removes them as they expire.",
                VolumeCommands.Volume,
                Texts(
                        "rule",
                        "Retention rules, such as hourly=24 daily=7 weekly=4 monthly=12 yearly=5 or 15m=8. Periods are based on UTC. "
                            + "The specified rules replace the current ones. Use 'none' to stop the schedule and keep its snapshots. "
                            + "If no rules are specified, the current rules are shown."
                    )
                    .Optional(),
                async (cli, path, given) =>
                {
                    (VolumePool pool, VolumeInfo volume) = await FindAsync(cli, path);
                    int expired = given is []
                        ? 0
                        : await pool.Snapshots.SetRulesAsync(
                            volume,
                            given is ["none"] ? [] : [.. given!.Select(ParseRule)],
                            cli.Token
                        );
                    string[] rules =
                    [
                        .. (await pool.Snapshots.GetRulesAsync(volume, cli.Token)).Select(static r => $"{r}"),
                    ];
                    await cli.Show(new SnapshotScheduleView($"{volume}", rules, expired), _ =>
                        [
                            rules.Length == 0
                                ? $"volume {volume} has no snapshot schedule"
                                : $"snapshot schedule for {volume}: {string.Join(' ', rules)}"
                                    + (
                                        expired > 0
                                            ? $"; the next scheduled run will remove {Pluralize(expired, "existing snapshot")}"
                                            : ""
                                    ),
                        ]
                    );
                }
            )
        );

    private static Command Restore =>
        Define(
            "restore rollback",
            "Restore a volume to a snapshot. The volume must not be in use. Its current contents are saved as a new snapshot, "
                + "so that the restore can be undone.",
            PathOf(
                "volume",
                "Snapshot to restore, as POOL/NAME@SNAPSHOT. With --at, specify only POOL/NAME.",
                hasSnapshot: null
            ),
            Value<DateTimeOffset?>(
                "--at TIME",
                "Use the newest snapshot taken at or before this time, for example \"yesterday 14:00\", \"2026-12-21 14:00\" or \"2h ago\".",
                static text => ParseTime(text, TimeProvider.System)
            ),
            Evict("Restore the volume even if it is open."),
            async (cli, path, at, force) =>
            {
                VolumePool pool =
                    at is null == path.Snapshot is null
                        ? throw Usage("specify either a snapshot (POOL/NAME@SNAPSHOT) or a time (--at)")
                        : await OpenAsync(cli, path);
                VolumeSnapshot target = await (
                    at is { } time
                        ? pool.Snapshots.FindAsync(path.Name, time, cli.Token)
                        : pool.Snapshots.GetAsync(path.Name, path.Snapshot!, cli.Token)
                );
                VolumeSnapshot? before = null;
                await TransferProgress.RunAsync(cli, path.Name, async count =>
                    before = await pool.Snapshots.RestoreAsync(target.Volume, $"{target.Id}", force, count, cli.Token)
                );

                // The volume may have been renamed in the meantime, and its old name may belong to another one.
                await cli.Show(
                    RestoreResultView.From(
                        before?.Volume ?? await pool.GetAsync(target.Volume, cli.Token),
                        target,
                        before
                    ),
                    r =>
                        [
                            $"restored volume {r.Volume} to snapshot {r.Snapshot} ({FormatTimestamp(r.CreatedUnixMs)})"
                                + (
                                    before is null || before.Id == target.Id
                                        ? ""
                                        : $"; to undo, run 'cairn volume restore {before}'"
                                ),
                        ]
                );
            }
        );

    private static Command Clone =>
        Define(
            "clone",
            "Clone a snapshot into a new volume. The clone can be used immediately, and is flattened in the background once it is written.",
            PathOf("snapshot", "Source snapshot, as POOL/NAME@SNAPSHOT.", hasSnapshot: true),
            PathOf("new", "Volume to create, as POOL/NAME."),
            (cli, source, to) =>
                ChangeAsync(
                    cli,
                    source,
                    async pool =>
                        await pool.Clones.CreateAsync(
                            source.Name,
                            source.Snapshot!,
                            to.Name,
                            await OpenAsync(cli, to),
                            cli.Token
                        ),
                    clone => $"created volume {clone} from {source}"
                )
        );

    private static Command Flatten =>
        Define(
            "flatten",
            "Flatten a cloned volume by copying the remaining data from its parent. This is needed only for clones without a writer; "
                + "a client that holds the lock flattens the clone automatically.",
            PathOf("volume", "Cloned volume, as POOL/NAME."),
            async (cli, path) =>
            {
                (VolumePool pool, VolumeInfo clone) = await FindAsync(cli, path);
                await TransferProgress.RunAsync(cli, path.Name, count =>
                    pool.Clones.FlattenAsync(clone, count, cli.Token)
                );
                VolumeInfo flat = await pool.GetAsync(clone, cli.Token);
                await Show(
                    cli,
                    flat,
                    $"flattened volume {flat}{(flat.IsClone ? "; snapshots taken before flattening still depend on the parent" : "")}"
                );
            }
        );

    private static Command Diff =>
        Define(
            "diff",
            "List the extents of a volume that changed since a snapshot, at 4 KiB granularity.",
            PathOf("from", "Earlier snapshot, as POOL/NAME@SNAPSHOT.", hasSnapshot: true),
            PathOf("to", "Later snapshot. Default: the volume's current contents.", hasSnapshot: null).Optional(),
            async (cli, first, to) =>
                await cli.Show<IReadOnlyList<DiffExtentView>>(
                    to is not null && to.Volume != first.Volume
                        ? throw Usage("both snapshots must belong to the same volume")
                        :
                        [
                            .. (await cli.Admin.Volumes.ListChangesAsync(first, to?.Snapshot, cli.Token)).Select(
                                static e => new DiffExtentView(e.Offset, e.Length, e.IsData ? "data" : "zero")
                            ),
                        ],
                    static all =>
                        TextTable.Format(">OFFSET|>LENGTH|TYPE", all, static e => [e.Offset, e.Length, e.Type])
                )
        );

    private static Parameter<VolumePath[]> Paths(string name, string description, bool? hasSnapshot) =>
        Values(name, description, texts => Array.ConvertAll(texts, text => ParsePath(text, hasSnapshot)));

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
        DateTimeOffset time = PastTimeParser.Parse(text, clock.GetLocalNow())
            ?? throw Invalid("time", text, "a value such as \"yesterday 14:00\", \"2026-12-21 14:00\" or \"2h ago\"");
        return !PastTimeParser.IsAmbiguous(text, time, clock.LocalTimeZone)
            ? time
            : throw Usage(
                $"the time '{text}' occurred twice, because daylight saving time ended; add the UTC offset, "
                    + $"as in {FormatTimestamp(time.ToUnixTimeMilliseconds())}"
            );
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
