using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume rm`, `trash` and `break-lock`: remove and restore volumes, and break their locks.</summary>
internal static class VolumeTrashCommands
{
    public static Command CreateRemoveCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Option<TimeSpan> retention = ArgumentFactory.CreateDurationOption(
            "--retention", "Time to keep the volume in the trash; 0s deletes it immediately. Default: 7d.", "7d");
        return new Command("rm", "Move a volume to the trash. By default, it can be restored for 7 days.")
        {
            path, retention,
        }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    await volumes.RemoveAsync(name, cli.Get(retention), ct);
                    cli.Output.WriteLine(cli.Get(retention) > TimeSpan.Zero
                        ? $"moved volume {cli.Get(path)} to the trash; run 'cairn volume trash restore {cli.Get(path)}' within "
                            + $"{UnitFormatter.FormatDuration(cli.Get(retention))} to restore it"
                        : $"removed volume {cli.Get(path)}");
                },
                ct));
    }

    public static Command CreateBreakLockCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        return new Command(
            "break-lock",
            "Break a volume's exclusive lock, for example after the owner's host has failed. The owner is fenced, and the next writer "
            + "acquires the lock. If the volume is not locked, this command instead restores access for clients that were rejected because "
            + "another client wrote to the volume.")
        {
            path,
        }.WithAction((cli, ct) => VolumeCommands.WithVolumePoolAsync(
            cli,
            cli.Get(path),
            async (volumes, name) =>
            {
                await volumes.ReleaseAsync(name, ct);
                cli.Output.WriteLine($"broke the lock on volume {cli.Get(path)}");
            },
            ct));
    }

    public static Command CreateTrashCommand() =>
        new("trash", "Manage the volumes in the trash.") { CreateListCommand(), CreateRestoreCommand(), CreatePurgeCommand() };

    private static Command CreateListCommand()
    {
        Argument<string> pool = new("pool") { Description = "Pool name." };
        return new Command("ls", "List the volumes in a pool's trash.") { pool }.WithAction((cli, ct) =>
            VolumeArguments.WithPoolAsync(
                cli,
                cli.Get(pool),
                volumes =>
                {
                    IReadOnlyList<TrashEntryView> trash =
                    [
                        .. volumes.Trash.Volumes.Select(static t => new TrashEntryView(
                            t.Volume.Pool, t.Volume.Name, t.Volume.Id, t.Volume.Size, t.Removed.ToUnixTimeMilliseconds(),
                            t.IsBeingDeleted)),
                    ];
                    cli.Show(trash, output => TrashEntryView.WriteTable(output, trash));
                    return Task.CompletedTask;
                },
                ct));
    }

    private static Command CreateRestoreCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument(
            "Original name of the volume, as POOL/NAME. If the name is ambiguous, use POOL/ID.");
        Argument<string?> newName = new("new-name")
        {
            Description = "Name of the restored volume. Default: its original name.",
            Arity = ArgumentArity.ZeroOrOne,
        };
        return new Command("restore", "Restore a volume from the trash.") { path, newName }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo restored = await volumes.Trash.RestoreAsync(name, cli.Get(newName), ct);
                    VolumeCommands.ShowResult(cli, restored, $"restored volume {restored}");
                },
                ct));
    }

    private static Command CreatePurgeCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument("Original name or ID of the volume, as POOL/NAME or POOL/ID.");
        return new Command("purge", "Permanently delete a volume from the trash. This cannot be undone.") { path }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    await volumes.Trash.PurgeAsync(name, ct);
                    cli.Output.WriteLine($"deleting the data of {cli.Get(path)} in the background");
                },
                ct));
    }
}

/// <summary>A volume in the trash.</summary>
internal sealed record TrashEntryView(string Pool, string Name, string Id, long Size, long RemovedUnixMs, bool Deleting)
{
    public static void WriteTable(TextWriter output, IReadOnlyList<TrashEntryView> trash)
    {
        TextTable table = new TextTable("VOLUME", "SIZE", "REMOVED", "ID", "STATE").AlignRight(1);
        foreach (TrashEntryView volume in trash)
        {
            table.AddRow(
                $"{volume.Pool}/{volume.Name}",
                UnitFormatter.FormatBytes(volume.Size),
                UnitFormatter.FormatTimestamp(volume.RemovedUnixMs),
                volume.Id,
                volume.Deleting ? "being deleted" : "restorable");
        }

        table.Write(output);
    }
}
