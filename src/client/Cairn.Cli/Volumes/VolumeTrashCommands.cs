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
        Option<bool> force = VolumeArguments.CreateForceOption("Remove the volume even if it or one of its snapshots is open.");
        return new Command("rm", "Move a volume to the trash. By default, it can be restored for 7 days.")
        {
            path, retention, force,
        }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo volume = await volumes.GetAsync(name, ct);
                    await volumes.RemoveAsync(volume, cli.Get(retention), cli.Get(force), ct);
                    string message = cli.Get(retention) > TimeSpan.Zero && volume.Operation != VolumeOperation.Import
                        ? $"moved volume {volume} to the trash; run 'cairn volume trash restore {volume}' within "
                            + $"{UnitFormatter.FormatDuration(cli.Get(retention))} to restore it"
                        : $"removed volume {volume}";
                    VolumeCommands.ShowResult(cli, volume, message);
                },
                ct));
    }

    public static Command CreateBreakLockCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Option<string> host = new("--host")
        {
            Description = "Fence only the specified host, disconnecting all of its readers and writers. Other hosts are not affected. "
                + "Specify a host or client name as shown by 'cairn volume status'.",
            HelpName = "NAME",
        };
        return new Command(
            "break-lock",
            "Break a volume's exclusive lock, for example after the owner's host has failed. The owner is fenced, and the next writer "
            + "acquires the lock. If the volume is not locked, this command instead restores access for clients that were rejected because "
            + "another client wrote to the volume.")
        {
            path, host,
        }.WithAction((cli, ct) => cli.Get(host) is ""
            ? throw new CliException(ErrorCode.Usage, "--host requires a host or client name")
            : VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo volume = await volumes.GetAsync(name, ct);
                    if (cli.Get(host) is { } fenced)
                    {
                        int handles = await volumes.FenceAsync(volume, fenced, ct);
                        string users = string.Join(", ", volume.Users.Select(static u => u.Host).Distinct());
                        string note = handles > 0 || users.Length == 0 ? "" : $"; check the host name: the volume is open on {users}";
                        VolumeCommands.ShowResult(
                            cli, volume, $"fenced {fenced} from volume {volume} ({UnitFormatter.Pluralize(handles, "open handle")}){note}");
                        return;
                    }

                    bool isLocked = volumes.GetLockOwners(volume).Count > 0;
                    await volumes.BreakLockAsync(volume, ct);
                    VolumeCommands.ShowResult(
                        cli,
                        volume,
                        isLocked
                            ? $"broke the lock on volume {volume}"
                            : $"volume {volume} was not locked; previously fenced clients can now reconnect");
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
                async volumes =>
                {
                    IReadOnlyList<TrashEntryView> trash =
                    [
                        .. (await volumes.Trash.ListAsync(ct)).OrderBy(static t => t.Removed).Select(static t => new TrashEntryView(
                            t.Volume.Pool, t.Volume.Name, t.Volume.Id, t.Volume.Size, t.Removed.ToUnixTimeMilliseconds(),
                            t.IsBeingDeleted)),
                    ];
                    cli.Show(trash, output => TrashEntryView.WriteTable(output, trash));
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
                    VolumeCommands.ShowMessage(cli, $"deleting the data of {cli.Get(path)} in the background");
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
