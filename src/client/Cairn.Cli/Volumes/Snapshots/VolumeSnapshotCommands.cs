using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>`cairn volume snapshot`: manages volume snapshots.</summary>
internal static class VolumeSnapshotCommands
{
    private const string NoRules = "none";

    public static Command Create() => new(
        "snapshot", "Manage volume snapshots. A snapshot uses space only for data that is overwritten after it is taken.")
    {
        CreateNewSnapshotCommand(), CreateListCommand(), CreateRemoveCommand(), CreateSetScheduleCommand(),
    };

    private static Command CreateNewSnapshotCommand()
    {
        Argument<SnapshotPath[]> volumes = SnapshotPath.CreateListArgument(
            "volume",
            "Volumes to snapshot atomically, as POOL/NAME. Append @SNAPSHOT to the first volume to name the snapshots; "
            + "otherwise the snapshots are identified by number.");
        Option<bool> freeze = new("--freeze")
        {
            Description =
                "Flush and briefly freeze the file systems that are mounted from these volumes on this host.",
        };
        return new Command("create", "Create a snapshot of one or more volumes, even while they are in use.")
        {
            volumes, freeze,
        }.WithAction(async (cli, ct) =>
        {
            SnapshotPath[] all = cli.Get(volumes);
            if (all.Skip(1).FirstOrDefault(v => v.Snapshot is not null && v.Snapshot != all[0].Snapshot) is { } other)
            {
                throw new CliException(
                    ErrorCode.Usage, $"snapshots that are created together must have the same name, but {other} has a different name");
            }

            await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(CairnClient.ConnectAsync(cli.ClientOptions, ct));
            Dictionary<string, VolumePool> pools = [];
            foreach (string pool in all.Select(static v => v.Volume.Pool).Distinct())
            {
                pools.Add(pool, await VolumePool.OpenAsync(client, pool, ct));
            }

            IReadOnlyList<VolumeSnapshot> created = [];
            Task TakeSnapshotsAsync() => Task.Run(
                async () => created = await VolumeSnapshots.CreateGroupAsync(
                    [.. all.Select(v => (pools[v.Volume.Pool], VolumeReference.FromName(v.Volume.Name)))], all[0].Snapshot, ct),
                ct);
            if (!cli.Get(freeze))
            {
                await TakeSnapshotsAsync();
            }
            else if (!await new VolumeAttacher().RunWhileFrozenAsync(all.Select(static v => v.Volume.ToString()), TakeSnapshotsAsync, ct))
            {
                throw new CliException(
                    ErrorCode.TimedOut,
                    "the snapshot was created, but the freeze timed out and the file systems were thawed early; "
                    + "the snapshot is only crash-consistent, as if it had been taken without --freeze");
            }

            IReadOnlyList<SnapshotView> views = [.. created.Select(static s => SnapshotView.From(s))];
            cli.Show(views, output =>
            {
                foreach (VolumeSnapshot snapshot in created)
                {
                    output.WriteLine($"created snapshot {snapshot}");
                }
            });
        });
    }

    private static Command CreateListCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        return new Command("ls", "List a volume's snapshots. Use 'cairn volume info' to see how much space each one uses.")
        {
            path,
        }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    IReadOnlyList<VolumeSnapshot> snapshots = await volumes.Snapshots.ListAsync(name, ct);
                    IReadOnlyList<SnapshotView> all = [.. snapshots.Select(static s => SnapshotView.From(s))];
                    cli.Show(all, output => SnapshotView.WriteTable(output, all));
                },
                ct));
    }

    private static Command CreateRemoveCommand()
    {
        Argument<SnapshotPath[]> paths = SnapshotPath.CreateListArgument(
            "snapshot", "Snapshots, as POOL/NAME@SNAPSHOT.", needsSnapshot: true);
        Option<bool> force = VolumeArguments.CreateForceOption("Remove a snapshot even if it is open.");
        return new Command("rm", "Remove snapshots. Their space is freed in the background.")
        {
            paths, force,
        }.WithAction(async (cli, ct) =>
        {
            foreach (IGrouping<VolumePath, SnapshotPath> group in cli.Get(paths).GroupBy(static p => p.Volume))
            {
                string[] labels = [.. group.Select(static p => p.Snapshot!).Distinct()];
                await VolumeCommands.WithVolumePoolAsync(
                    cli, group.Key, (volumes, name) => volumes.Snapshots.RemoveAsync(name, labels, cli.Get(force), ct), ct);
                VolumeCommands.ShowMessage(cli, $"removed {string.Join(", ", group)}");
            }
        });
    }

    private static Command CreateSetScheduleCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Argument<string[]> rules = new("rule")
        {
            Description =
                "Retention rules, such as hourly=24 daily=7 weekly=4 monthly=12 yearly=5 or 15m=8. Periods are based on UTC. "
                + "The specified rules replace the current ones. Use 'none' to stop the schedule and keep its snapshots. "
                + "If no rules are specified, the current rules are shown.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        return new Command(
            "schedule",
            "Set or show a volume's snapshot schedule. The cluster creates snapshots automatically and removes them as they expire.")
        {
            path, rules,
        }.WithAction((cli, ct) =>
            VolumeCommands.WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    string[] given = cli.Get(rules);
                    VolumeInfo volume = await volumes.GetAsync(name, ct);
                    int expired = given.Length == 0
                        ? 0
                        : await volumes.Snapshots.SetRulesAsync(
                            volume, given is [NoRules] ? [] : [.. given.Select(ParseRetentionRule)], ct);
                    SnapshotScheduleView view =
                        SnapshotScheduleView.From(volume, await volumes.Snapshots.GetRulesAsync(volume, ct), expired);
                    cli.Show(view, output => output.WriteLine(view.Sentence));
                },
                ct));
    }

    private static SnapshotRule ParseRetentionRule(string text)
    {
        try
        {
            return SnapshotRule.Parse(text);
        }
        catch (FormatException e)
        {
            throw new CliException(ErrorCode.Usage, e.Message);
        }
    }
}
