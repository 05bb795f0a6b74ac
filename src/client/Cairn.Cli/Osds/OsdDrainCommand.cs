using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds;

/// <summary>
/// `cairn osd drain`: the first step in permanently removing OSDs or a host. It sets their CRUSH weight to zero, so that their data moves
/// only once. An OSD that is only marked out still contributes to its host's weight, and data would move again when it is removed.
/// </summary>
internal static class OsdDrainCommand
{
    public static Command Create()
    {
        Argument<string[]> osds = OsdSelector.CreateArgument();
        Option<bool> force = new("--force")
            { Description = "Proceed even if the remaining OSDs do not have enough free space, or if PGs would become undersized." };
        Command drain = new("drain", "Move all data off OSDs in preparation for removal. Removing a drained OSD causes no rebalancing.")
        {
            osds, force,
        };
        return drain.WithAction(async (cli, ct) =>
        {
            IReadOnlyList<int> drained = await OsdSelector.ResolveAsync(cli, cli.Get(osds), ct);
            OsdMap map = await cli.Monitors.GetMapAsync(ct);
            if (!cli.Get(force) && GetDrainBlocker(map, drained, (await cli.Monitors.GetDfAsync(ct)).Osds) is { } reason)
            {
                throw new CliException(
                    ErrorCode.InsufficientCapacity, $"cannot drain the OSDs: {reason}. Nothing was changed; use --force to drain anyway");
            }

            await Task.WhenAll(drained.Select(osd => cli.Monitors.ExecuteCommandAsync(
                new Change { CrushReweight = new CrushReweight { Item = $"osd.{osd}", Weight = 0, Force = true } }, ct)));
            DrainView view = new([.. drained.Select(osd => new DrainView.DrainedOsd(osd, FromFixedPoint(map.Crush.Tree.GetWeight(osd))))]);
            cli.Show(view, output =>
            {
                output.WriteLine(
                    $"draining {string.Join(", ", drained.Select(static o => $"osd.{o}"))}. "
                    + "Run 'cairn wait clean' to wait until all data has moved.");
                output.WriteLine(
                    "To stop and remove the OSDs once they are drained, run 'cairn osd retire' or 'cairn host rm'.");
                output.WriteLine("To undo the drain, run:");
                foreach (DrainView.DrainedOsd osd in view.Osds)
                {
                    output.WriteLine($"  cairn osd crush reweight osd.{osd.Id} {UnitFormatter.FormatNumber(osd.WeightBefore, "0.#####")}");
                }
            });
        });
    }

    /// <returns>The reason why draining would be harmful, or null if it is safe.</returns>
    internal static string? GetDrainBlocker(OsdMap map, IReadOnlyList<int> drained, IEnumerable<DfReply.Types.Osd> space)
    {
        CrushEditor editor = new(map.Crush);
        foreach (int osd in drained)
        {
            editor.Reweight($"osd.{osd}", 0);
        }

        OsdMap after = map with { Crush = editor.ToMap() };
        PgId[] undersized = [.. DecommissionChecker.EnumeratePgs(map).Where(pg => after.MapPg(pg).Up.Length < map.MapPg(pg).Up.Length)];
        if (undersized.Length > 0)
        {
            return $"{undersized.Length} PG(s) (for example {undersized[0]}) would become undersized, "
                + "because CRUSH cannot map them to enough other OSDs";
        }

        return GetCapacityBlocker(map, drained, space);
    }

    /// <returns>The reason why the remaining OSDs cannot store the data of these OSDs, or null if they can.</returns>
    internal static string? GetCapacityBlocker(OsdMap map, IReadOnlyList<int> drained, IEnumerable<DfReply.Types.Osd> space)
    {
        DfReply.Types.Osd[] reporting = [.. space.Where(static o => o.Stat is not null)];
        double used = reporting.Sum(static o => (double)o.Stat.UsedBytes);
        double left = reporting.Where(o => o.In && !drained.Contains(o.Osd_)).Sum(static o => (double)o.Stat.CapacityBytes);
        (string who, double full) = used > left * map.BackfillfullRatio
            ? ("the remaining OSDs", used / Math.Max(left, 1))
            : FindFullestBackfillTarget(map, drained, reporting.ToDictionary(static o => o.Osd_, static o => o.Stat));
        return full > map.BackfillfullRatio
            ? $"{who} would be {100 * full:0}% full, which exceeds backfillfull_ratio ({map.BackfillfullRatio:0.##})"
            : null;
    }

    /// <summary>
    /// Estimates the highest resulting utilization, assuming that all PGs of an OSD are the same size. Free space helps only where the
    /// CRUSH rule can use it: with three hosts, all data from a disk stays on its host.
    /// </summary>
    /// <returns>The fullest OSD among those that receive data, and its resulting utilization as a fraction.</returns>
    private static (string Osd, double Full) FindFullestBackfillTarget(
        OsdMap map, IReadOnlyList<int> drained, Dictionary<int, OsdStat> stats)
    {
        OsdMap before = DecommissionChecker.SimulateAllOsdsUp(map, leaving: []);
        OsdMap after = DecommissionChecker.SimulateAllOsdsUp(map, drained);
        (int From, int To)[] moves =
        [
            .. DecommissionChecker.EnumeratePgs(map).SelectMany(pg =>
            {
                int[] now = [.. before.MapPg(pg).Up.Select(static o => o.Value)];
                return now.Where(drained.Contains).Zip(after.MapPg(pg).Up.Select(static o => o.Value).Except(now));
            }),
        ];
        Dictionary<int, int> pgsFrom = moves.CountBy(static m => m.From).ToDictionary();
        double EstimatePgBytes(int from) => (double)(stats.GetValueOrDefault(from)?.UsedBytes ?? 0) / pgsFrom[from];
        return moves.Where(m => stats.GetValueOrDefault(m.To)?.CapacityBytes > 0)
            .GroupBy(static m => m.To, m => EstimatePgBytes(m.From))
            .Select(incoming =>
                (Osd: $"osd.{incoming.Key}", Full: (stats[incoming.Key].UsedBytes + incoming.Sum()) / stats[incoming.Key].CapacityBytes))
            .DefaultIfEmpty(("", 0))
            .MaxBy(static target => target.Item2);
    }

    private static double FromFixedPoint(uint? weight) => (weight ?? 0) / 65536.0;
}

internal sealed record DrainView(IReadOnlyList<DrainView.DrainedOsd> Osds)
{
    internal sealed record DrainedOsd(int Id, double WeightBefore);
}
