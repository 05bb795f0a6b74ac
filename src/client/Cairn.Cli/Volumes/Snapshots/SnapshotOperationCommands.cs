using System.CommandLine;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>`cairn volume restore`, `clone`, `flatten` and `diff`: the commands that use snapshots.</summary>
internal static class SnapshotOperationCommands
{
    public static Command CreateRestoreCommand()
    {
        Argument<SnapshotPath> path = SnapshotPath.CreateArgument(
            "volume", "Snapshot to restore, as POOL/NAME@SNAPSHOT. With --at, specify only POOL/NAME.");
        Option<string> at = new("--at")
        {
            Description =
                "Use the newest snapshot taken at or before this time, for example \"yesterday 14:00\", "
                + "\"2026-12-21 14:00\" or \"2h ago\".",
            HelpName = "TIME",
        };
        Option<bool> force = VolumeArguments.CreateForceOption("Restore the volume even if it is open.");
        Command restore = new(
            "restore",
            "Restore a volume to a snapshot. The volume must not be in use. Its current contents are saved as a new snapshot, "
            + "so that the restore can be undone.")
        {
            path, at, force,
        };
        restore.Aliases.Add("rollback");
        return restore.WithAction((cli, ct) =>
        {
            SnapshotPath source = cli.Get(path);
            DateTimeOffset? time = cli.Get(at) is { } text ? ParseTime(text, cli.Time) : null;
            if (time is null == source.Snapshot is null)
            {
                throw new CliException(ErrorCode.Usage, "specify either a snapshot (POOL/NAME@SNAPSHOT) or a time (--at)");
            }

            return VolumeCommands.WithVolumePoolAsync(
                cli,
                source.Volume,
                async (volumes, name) =>
                {
                    VolumeSnapshot target = time is { } when
                        ? await volumes.Snapshots.FindAsync(name, when, ct)
                        : await volumes.Snapshots.GetAsync(name, source.Snapshot!, ct);
                    VolumeSnapshot? before = null;
                    await TransferProgress.RunAsync(
                        cli,
                        name,
                        null,
                        async count =>
                            before = await volumes.Snapshots.RestoreAsync(target.Volume, $"{target.Id}", cli.Get(force), count, ct));
                    // The volume may have been renamed in the meantime, and its old name may belong to another one.
                    RestoreResultView view =
                        RestoreResultView.From(before?.Volume ?? await volumes.GetAsync(target.Volume, ct), target, before);
                    cli.Show(view, output => output.WriteLine(
                        $"restored volume {view.Volume} to snapshot {view.Snapshot} ({SnapshotView.FormatLocalTime(view.CreatedUnixMs)})"
                        + (before is null || before.Id == target.Id ? "" : $"; to undo, run 'cairn volume restore {before}'")));
                },
                ct);
        });
    }

    public static Command CreateCloneCommand()
    {
        Argument<SnapshotPath> path = SnapshotPath.CreateArgument(
            "snapshot", "Source snapshot, as POOL/NAME@SNAPSHOT.", needsSnapshot: true);
        Argument<VolumePath> newVolume = new("new")
        {
            Description = "Volume to create, as POOL/NAME.",
            CustomParser = static result =>
            {
                if (VolumePath.Parse(result.Tokens[0].Value) is { } parsed)
                {
                    return parsed;
                }

                result.AddError($"invalid volume name '{result.Tokens[0].Value}': expected POOL/NAME");
                return null!;
            },
        };
        return new Command(
            "clone",
            "Clone a snapshot into a new volume. The clone can be used immediately, and is flattened in the background while it is in use.")
        {
            path, newVolume,
        }.WithAction(async (cli, ct) =>
        {
            (SnapshotPath from, VolumePath to) = (cli.Get(path), cli.Get(newVolume));
            await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(CairnClient.ConnectAsync(cli.ClientOptions, ct));
            VolumePool volumes = await VolumePool.OpenAsync(client, from.Volume.Pool, ct);
            VolumePool into = to.Pool == from.Volume.Pool ? volumes : await VolumePool.OpenAsync(client, to.Pool, ct);
            VolumeInfo clone = await volumes.Clones.CreateAsync(from.Volume.Name, from.Snapshot!, to.Name, into, ct);
            VolumeCommands.ShowResult(cli, clone, $"created volume {clone} from {from}");
        });
    }

    public static Command CreateFlattenCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument("Cloned volume, as POOL/NAME.");
        return new Command(
            "flatten",
            "Flatten a cloned volume by copying the remaining data from its parent. This is needed only for idle clones; "
            + "clones that are in use are flattened automatically.")
        {
            path,
        }.WithAction((cli, ct) => VolumeCommands.WithVolumePoolAsync(
            cli,
            cli.Get(path),
            async (volumes, name) =>
            {
                VolumeInfo clone = await volumes.GetAsync(name, ct);
                await TransferProgress.RunAsync(cli, name, null, count => volumes.Clones.FlattenAsync(clone, count, ct));
                VolumeInfo flat = await volumes.GetAsync(clone, ct);
                string caveat = flat.IsClone ? "; snapshots taken before flattening still depend on the parent" : "";
                VolumeCommands.ShowResult(cli, flat, $"flattened volume {flat}{caveat}");
            },
            ct));
    }

    public static Command CreateDiffCommand()
    {
        Argument<SnapshotPath> from = SnapshotPath.CreateArgument("from", "Earlier snapshot, as POOL/NAME@SNAPSHOT.", needsSnapshot: true);
        Argument<SnapshotPath?> to = new("to")
        {
            Description = "Later snapshot. Default: the volume's current contents.",
            Arity = ArgumentArity.ZeroOrOne,
            CustomParser = static result => SnapshotPath.ParseAll(result, needsSnapshot: false).FirstOrDefault(),
        };
        return new Command("diff", "List the extents of a volume that changed since a snapshot, at 4 KiB granularity.")
        {
            from, to,
        }.WithAction((cli, ct) =>
        {
            SnapshotPath first = cli.Get(from);
            SnapshotPath second = cli.Get(to) ?? new SnapshotPath(first.Volume, null);
            if (first.Volume != second.Volume)
            {
                throw new CliException(ErrorCode.Usage, "both snapshots must belong to the same volume");
            }

            return VolumeCommands.WithVolumePoolAsync(
                cli,
                first.Volume,
                async (volumes, name) =>
                {
                    VolumeSnapshot since = await volumes.Snapshots.GetAsync(name, first.Snapshot!, ct);
                    VolumeSnapshot? until =
                        second.Snapshot is { } later ? await volumes.Snapshots.GetAsync(since.Volume, later, ct) : null;
                    if (since.Id > until?.Id)
                    {
                        throw new CliException(
                            ErrorCode.Usage,
                            $"snapshot {since} is newer than {until}; specify the earlier one first: 'cairn volume diff {until} {since}'");
                    }

                    await using Volume volume = until is null
                        ? await volumes.OpenAsync(since.Volume, readOnly: true, ct)
                        : await volumes.Snapshots.OpenAsync(since.Volume, $"{until.Id}", ct);
                    List<DiffExtentView> all = [];
                    await foreach (VolumeExtent extent in volume.MapChangesAsync(since.Id, 0, volume.Size, ct))
                    {
                        all.Add(new DiffExtentView(extent.Offset, extent.Length, extent.IsData ? "data" : "zero"));
                    }

                    IReadOnlyList<DiffExtentView> changes = all;
                    cli.Show(changes, output => DiffExtentView.WriteTable(output, changes));
                },
                ct);
        });
    }

    private static DateTimeOffset ParseTime(string text, TimeProvider clock)
    {
        DateTimeOffset time = PastTimeParser.Parse(text, clock.GetLocalNow()) ?? throw new CliException(
            ErrorCode.Usage, $"invalid time '{text}': expected a value such as \"yesterday 14:00\", \"2026-12-21 14:00\" or \"2h ago\"");
        return !PastTimeParser.IsAmbiguous(text, time, clock.LocalTimeZone) ? time : throw new CliException(
            ErrorCode.Usage,
            $"the time '{text}' occurred twice, because daylight saving time ended; add the UTC offset, "
            + $"as in {SnapshotView.FormatLocalTime(time.ToUnixTimeMilliseconds())}");
    }
}

/// <summary>The result of a restore, and the snapshot that undoes it.</summary>
/// <param name="Before">The snapshot of the volume's contents before the restore, or null if it only undid an import.</param>
internal sealed record RestoreResultView(string Volume, string Snapshot, long CreatedUnixMs, string? Before)
{
    /// <param name="restored">The volume, or one of its snapshots, as it is named after the restore.</param>
    public static RestoreResultView From(VolumeInfo restored, VolumeSnapshot target, VolumeSnapshot? before) =>
        new($"{restored.Pool}/{restored.Name}", target.Label, target.Created.ToUnixTimeMilliseconds(), before?.Label);
}

/// <summary>A changed range of a volume.</summary>
/// <param name="Type">"data", or "zero" if the range is no longer allocated.</param>
internal sealed record DiffExtentView(long Offset, long Length, string Type)
{
    public static void WriteTable(TextWriter output, IReadOnlyList<DiffExtentView> changes)
    {
        TextTable table = new TextTable("OFFSET", "LENGTH", "TYPE").AlignRight(0, 1);
        foreach (DiffExtentView change in changes)
        {
            table.AddRow($"{change.Offset}", $"{change.Length}", change.Type);
        }

        table.Write(output);
    }
}
