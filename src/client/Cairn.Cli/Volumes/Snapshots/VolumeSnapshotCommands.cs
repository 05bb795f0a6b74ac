using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>`cairn volume snapshot`: what volumes were.</summary>
internal static class VolumeSnapshotCommands
{
    private const string NoRules = "none";

    public static Command Create() => new(
        "snapshot", "What volumes were at an instant: it costs nothing to keep, but for what is overwritten since.")
    {
        New(), List(), Remove(), Keep(),
    };

    private static Command New()
    {
        Argument<SnapshotPath[]> volumes = SnapshotPath.Arguments(
            "volume",
            "Volumes that are kept at one instant: POOL/NAME, and behind the first @NAME of the snapshots. Else they have a number.");
        Option<bool> freeze = new("--freeze")
        {
            Description =
                "File systems that are mounted on this host from these volumes write down all that they have, and pause for the instant.",
        };
        return new Command("create", "Keeps volumes as they are, also while they are in use anywhere.")
        {
            volumes, freeze,
        }.Runs(async (cli, ct) =>
        {
            SnapshotPath[] all = cli.Get(volumes);
            if (all.Skip(1).FirstOrDefault(v => v.Snapshot is not null && v.Snapshot != all[0].Snapshot) is { } other)
            {
                throw new CliException(ErrorCode.Usage, $"snapshots of one instant have one name: {other} has another");
            }

            await using CairnClient client = await cli.Quorum.WatchAsync(CairnClient.ConnectAsync(cli.ClientOptions, ct));
            Dictionary<string, VolumePool> pools = [];
            foreach (string pool in all.Select(static v => v.Volume.Pool).Distinct())
            {
                pools.Add(pool, await VolumePool.OpenAsync(client, pool, ct));
            }

            IReadOnlyList<VolumeSnapshot> made = [];
            Task MakeAsync() => Task.Run(
                async () => made = await VolumeSnapshots.CreateTogetherAsync(
                    [.. all.Select(v => (pools[v.Volume.Pool], v.Volume.Name))], all[0].Snapshot, ct),
                ct);
            await (cli.Get(freeze) ? HostFreeze.WhileAsync([.. all.Select(static v => v.Volume)], MakeAsync, ct) : MakeAsync());
            IReadOnlyList<SnapshotView> views = [.. made.Select(static s => SnapshotView.Of(s))];
            cli.Show(views, output =>
            {
                foreach (VolumeSnapshot snapshot in made)
                {
                    output.WriteLine($"made snapshot {snapshot}");
                }
            });
        });
    }

    private static Command List()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        return new Command("ls", "Lists a volume's snapshots. 'cairn volume info' also finds out what each holds.")
        {
            path,
        }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    IReadOnlyList<VolumeSnapshot> snapshots = await volumes.Snapshots.ListAsync(name, ct);
                    IReadOnlyList<SnapshotView> all = [.. snapshots.Select(static s => SnapshotView.Of(s))];
                    cli.Show(all, output => SnapshotView.WriteTable(output, all));
                },
                ct));
    }

    private static Command Remove()
    {
        Argument<SnapshotPath[]> paths = SnapshotPath.Arguments("snapshot", "Snapshots: POOL/NAME@SNAPSHOT.", needsSnapshot: true);
        return new Command("rm", "Removes snapshots, at once. What only they show is freed in the background.")
        {
            paths,
        }.Runs(async (cli, ct) =>
        {
            foreach (IGrouping<VolumePath, SnapshotPath> of in cli.Get(paths).GroupBy(static p => p.Volume))
            {
                string[] going = [.. of.Select(static p => p.Snapshot!).Distinct()];
                await VolumeCommands.WithVolumesAsync(cli, of.Key, (volumes, name) => volumes.Snapshots.RemoveAsync(name, going, ct), ct);
                cli.Output.WriteLine($"removed {string.Join(", ", of)}");
            }
        });
    }

    private static Command Keep()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Argument<string[]> rules = new("rule")
        {
            Description =
                "Such as hourly=24 daily=7 weekly=4 monthly=12 yearly=5, or 15m=8; by UTC. 'none': no more. Nothing: shows the rules.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        return new Command(
            "keep", "Has the cluster make snapshots of a volume by itself, and remove them when enough newer ones are there.")
        {
            path, rules,
        }.Runs((cli, ct) =>
            VolumeCommands.WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    string[] given = cli.Get(rules);
                    if (given.Length > 0)
                    {
                        await volumes.Snapshots.SetRulesAsync(name, given is [NoRules] ? [] : [.. given.Select(Parse)], ct);
                    }

                    ScheduleView view = ScheduleView.Of(cli.Get(path), await volumes.Snapshots.GetRulesAsync(name, ct));
                    cli.Show(view, output => output.WriteLine(view.Sentence));
                },
                ct));
    }

    private static SnapshotRule Parse(string text)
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
