using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume rm`, `trash` and `release`: how a volume goes, and how one gets it back.</summary>
internal static class VolumeTrashCommands
{
    public static Command Remove()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Option<TimeSpan> keep = Arguments.Duration("--keep", "How long it can be restored; 0s: not at all. Default 7d.", "7d");
        return new Command("rm", "Removes a volume, at once whatever its size. For a week it can be restored from the trash.")
        {
            path, keep,
        }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    await volumes.RemoveAsync(name, cli.Get(keep), ct);
                    cli.Output.WriteLine(cli.Get(keep) > TimeSpan.Zero
                        ? $"volume {cli.Get(path)} is in the trash: "
                            + $"'cairn volume trash restore {cli.Get(path)}' gets it back within {Units.Age(cli.Get(keep))}"
                        : $"volume {cli.Get(path)} is removed");
                },
                ct));
    }

    public static Command Release()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        return new Command(
            "release",
            "Takes a volume from whoever writes it, such as a host that is gone: "
            + "nothing more of theirs is applied, and the next who writes has it. "
            + "If nobody writes it, this lets in clients that are refused because others wrote it meanwhile.")
        {
            path,
        }.Runs((cli, ct) => VolumeCommands.WithVolumesAsync(
            cli,
            cli.Get(path),
            async (volumes, name) =>
            {
                await volumes.ReleaseAsync(name, ct);
                cli.Output.WriteLine($"nobody writes volume {cli.Get(path)} now");
            },
            ct));
    }

    public static Command Trash() => new("trash", "The volumes that were removed.") { List(), Restore(), Purge() };

    private static Command List()
    {
        Argument<string> pool = new("pool") { Description = "The pool." };
        return new Command("ls", "Lists what can be restored.") { pool }.Runs((cli, ct) =>
            VolumeArguments.WithPoolAsync(
                cli,
                cli.Get(pool),
                volumes =>
                {
                    IReadOnlyList<TrashView> trash =
                    [
                        .. volumes.Trash.Volumes.Select(static t => new TrashView(
                            t.Volume.Pool, t.Volume.Name, t.Volume.Id, t.Volume.Size, t.Removed.ToUnixTimeMilliseconds(), t.IsGoing)),
                    ];
                    cli.Show(trash, output => TrashView.WriteTable(output, trash));
                    return Task.CompletedTask;
                },
                ct));
    }

    private static Command Restore()
    {
        Argument<VolumePath> path = VolumeArguments.Volume("What it was called, or, if several were called so, its id: POOL/NAME.");
        Argument<string?> newName = new("new-name")
        {
            Description = "Its name from now on. Else as before.",
            Arity = ArgumentArity.ZeroOrOne,
        };
        return new Command("restore", "Gets a volume back.") { path, newName }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo back = await volumes.Trash.RestoreAsync(name, cli.Get(newName), ct);
                    VolumeCommands.Show(cli, back, $"volume {back} is back");
                },
                ct));
    }

    private static Command Purge()
    {
        Argument<VolumePath> path = VolumeArguments.Volume("What it was called, or its id: POOL/NAME.");
        return new Command("purge", "Removes the data of a volume in the trash now. Nothing brings it back.") { path }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    await volumes.Trash.PurgeAsync(name, ct);
                    cli.Output.WriteLine($"the data of {cli.Get(path)} is being removed");
                },
                ct));
    }
}

/// <summary>A volume in the trash.</summary>
internal sealed record TrashView(string Pool, string Name, string Id, long Size, long RemovedUnixMs, bool IsGoing)
{
    public static void WriteTable(TextWriter output, IReadOnlyList<TrashView> trash)
    {
        TextTable table = new TextTable("VOLUME", "SIZE", "REMOVED", "ID", "STATE").Right(1);
        foreach (TrashView volume in trash)
        {
            table.Add(
                $"{volume.Pool}/{volume.Name}",
                Units.Bytes(volume.Size),
                Units.Timestamp(volume.RemovedUnixMs),
                volume.Id,
                volume.IsGoing ? "its data is being removed" : "can be restored");
        }

        table.Write(output);
    }
}
