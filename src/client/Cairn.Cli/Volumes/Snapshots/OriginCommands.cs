using System.CommandLine;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>`cairn volume restore`, `clone`, `flatten` and `diff`: what snapshots are good for.</summary>
internal static class OriginCommands
{
    public static Command Restore()
    {
        Argument<SnapshotPath> path = SnapshotPath.Argument("volume", "The snapshot: POOL/NAME@SNAPSHOT; or, with --at, the volume.");
        Option<string> at = new("--at")
        {
            Description = "Takes the newest snapshot from this time, or before it: \"yesterday 14:00\", \"2026-12-21 14:00\", \"2h ago\".",
            HelpName = "TIME",
        };
        return new Command(
            "restore",
            "Makes a volume what it was at a snapshot. Nobody may use it meanwhile. "
            + "What it was until now is kept as a snapshot: the way back.")
        {
            path, at,
        }.Runs((cli, ct) =>
        {
            SnapshotPath of = cli.Get(path);
            DateTimeOffset? time = cli.Get(at) is { } text
                ? PastTime.Parse(text, cli.Time.GetLocalNow())
                    ?? throw new CliException(
                        ErrorCode.Usage, $"'{text}' is no time: expected \"yesterday 14:00\", \"2026-12-21 14:00\" or \"2h ago\"")
                : null;
            if (time is null == of.Snapshot is null)
            {
                throw new CliException(ErrorCode.Usage, "say either which snapshot (POOL/NAME@SNAPSHOT), or a time (--at)");
            }

            return VolumeCommands.WithVolumesAsync(
                cli,
                of.Volume,
                async (volumes, name) =>
                {
                    VolumeSnapshot target = time is { } when
                        ? await volumes.Snapshots.FindAsync(name, when, ct)
                        : await volumes.Snapshots.GetAsync(name, of.Snapshot!, ct);
                    VolumeSnapshot before = null!;
                    await TransferProgress.RunAsync(
                        cli, name, null, async count => before = await volumes.Snapshots.RestoreAsync(name, target.Label, count, ct));
                    RestoredView view = new($"{of.Volume}", target.Label, target.Created.ToUnixTimeMilliseconds(), before.Label);
                    cli.Show(view, output => output.WriteLine(
                        $"volume {view.Volume} is what it was at {SnapshotView.LocalTime(view.CreatedUnixMs)} ({view.Snapshot}); "
                        + $"'cairn volume restore {before}' is the way back"));
                },
                ct);
        });
    }

    public static Command Clone()
    {
        Argument<SnapshotPath> path = SnapshotPath.Argument("snapshot", "What it begins as: POOL/NAME@SNAPSHOT.", needsSnapshot: true);
        Argument<VolumePath> made = new("new")
        {
            Description = "The volume to make: POOL/NAME.",
            CustomParser = static result =>
            {
                if (VolumePath.Parse(result.Tokens[0].Value) is { } parsed)
                {
                    return parsed;
                }

                result.AddError($"'{result.Tokens[0].Value}' is no volume: expected POOL/NAME.");
                return null!;
            },
        };
        return new Command(
            "clone", "Makes a volume that begins as a snapshot of another, at once. It becomes independent of that while it is used.")
        {
            path, made,
        }.Runs(async (cli, ct) =>
        {
            (SnapshotPath from, VolumePath to) = (cli.Get(path), cli.Get(made));
            await using CairnClient client = await cli.Quorum.WatchAsync(CairnClient.ConnectAsync(cli.ClientOptions, ct));
            VolumePool volumes = await VolumePool.OpenAsync(client, from.Volume.Pool, ct);
            VolumePool into = to.Pool == from.Volume.Pool ? volumes : await VolumePool.OpenAsync(client, to.Pool, ct);
            VolumeInfo clone = await volumes.Clones.CreateAsync(from.Volume.Name, from.Snapshot!, to.Name, into, ct);
            VolumeCommands.Show(cli, clone, $"made volume {clone} of {from}");
        });
    }

    public static Command Flatten()
    {
        Argument<VolumePath> path = VolumeArguments.Volume("The clone: POOL/NAME.");
        return new Command(
            "flatten",
            "Makes a clone independent of the volume that it came from, now: for one that nobody uses. Others become so by themselves.")
        {
            path,
        }.Runs((cli, ct) => VolumeCommands.WithVolumesAsync(
            cli,
            cli.Get(path),
            async (volumes, name) =>
            {
                await TransferProgress.RunAsync(cli, name, null, count => volumes.Clones.FlattenAsync(name, count, ct));
                VolumeInfo flat = await volumes.GetAsync(name, ct);
                string rest = flat.IsClone ? ", but the snapshots that it had before need its parent until they are removed" : "";
                VolumeCommands.Show(cli, flat, $"volume {cli.Get(path)} is independent{rest}");
            },
            ct));
    }

    public static Command Diff()
    {
        Argument<SnapshotPath> from = SnapshotPath.Argument("from", "The earlier snapshot: POOL/NAME@SNAPSHOT.", needsSnapshot: true);
        Argument<SnapshotPath?> to = new("to")
        {
            Description = "The later one, or the volume as it is now, which is the default.",
            Arity = ArgumentArity.ZeroOrOne,
            CustomParser = static result => result.Tokens.Count == 0 ? null : SnapshotPath.Parse(result.Tokens[0].Value),
        };
        return new Command("diff", "Shows which parts of a volume changed between two instants, exact to 4 KiB. It reads no data.")
        {
            from, to,
        }.Runs((cli, ct) =>
        {
            SnapshotPath first = cli.Get(from);
            SnapshotPath second = cli.Get(to) ?? new SnapshotPath(first.Volume, null);
            if (first.Volume != second.Volume)
            {
                throw new CliException(ErrorCode.Usage, "both are to be of one volume");
            }

            return VolumeCommands.WithVolumesAsync(
                cli,
                first.Volume,
                async (volumes, name) =>
                {
                    VolumeSnapshot since = await volumes.Snapshots.GetAsync(name, first.Snapshot!, ct);
                    VolumeSnapshot? until = second.Snapshot is { } later ? await volumes.Snapshots.GetAsync(name, later, ct) : null;
                    if (since.Id > until?.Id)
                    {
                        throw new CliException(
                            ErrorCode.Usage,
                            $"snapshot {since} was made after {until}, and the earlier one comes first: "
                            + $"'cairn volume diff {until} {since}'");
                    }

                    await using Volume volume = await OpenAsync(volumes, name, second.Snapshot, ct);
                    List<ChangeExtentView> all = [];
                    await foreach (VolumeExtent extent in volume.MapChangesAsync(since.Id, 0, volume.Size, ct))
                    {
                        all.Add(new ChangeExtentView(extent.Offset, extent.Length, extent.IsData ? "data" : "zero"));
                    }

                    IReadOnlyList<ChangeExtentView> changes = all;
                    cli.Show(changes, output => ChangeExtentView.WriteTable(output, changes));
                },
                ct);
        });
    }

    /// <param name="snapshot">Null: as it is now.</param>
    internal static Task<Volume> OpenAsync(VolumePool volumes, string name, string? snapshot, CancellationToken cancellationToken) =>
        snapshot is null
            ? volumes.OpenAsync(name, readOnly: true, cancellationToken)
            : volumes.Snapshots.OpenAsync(name, snapshot, cancellationToken);
}

/// <summary>What became of a volume, and how to undo it.</summary>
/// <param name="Before">The snapshot of what it was until then.</param>
internal sealed record RestoredView(string Volume, string Snapshot, long CreatedUnixMs, string Before);

/// <summary>A part of a volume that changed.</summary>
/// <param name="Type">"data", or "zero": nothing is stored there any more.</param>
internal sealed record ChangeExtentView(long Offset, long Length, string Type)
{
    public static void WriteTable(TextWriter output, IReadOnlyList<ChangeExtentView> changes)
    {
        TextTable table = new TextTable("OFFSET", "LENGTH", "TYPE").Right(0, 1);
        foreach (ChangeExtentView change in changes)
        {
            table.Add($"{change.Offset}", $"{change.Length}", change.Type);
        }

        table.Write(output);
    }
}
