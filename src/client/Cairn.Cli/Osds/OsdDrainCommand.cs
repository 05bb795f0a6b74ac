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
/// `cairn osd drain`: the first step in removing OSDs, or a host, for good. It sets their CRUSH weight to zero, so that their data moves
/// only once. An OSD that was only marked out still counts in its host's weight, and data would move again when it is removed.
/// </summary>
internal static class OsdDrainCommand
{
    public static Command Create()
    {
        Argument<string[]> osds = OsdChoice.Argument();
        Option<bool> force = new("--force") { Description = "Also where the others have too little room, or PGs would have fewer copies." };
        Command drain = new("drain", "Moves all data away from OSDs that are to be removed: once, their removal moves none.")
        {
            osds, force,
        };
        return drain.Runs(async (cli, ct) =>
        {
            IReadOnlyList<int> drained = await OsdChoice.ResolveAsync(cli, cli.Get(osds), ct);
            OsdMap map = await cli.Monitors.MapAsync(ct);
            if (!cli.Get(force) && Objection(map, drained, (await cli.Monitors.DfAsync(ct)).Osds) is { } why)
            {
                throw new CliException(ErrorCode.InsufficientCapacity, $"{why}. Nothing was changed; --force does it all the same");
            }

            await Task.WhenAll(drained.Select(osd => cli.Monitors.ApplyAsync(
                new Change { CrushReweight = new CrushReweight { Item = $"osd.{osd}", Weight = 0, Force = true } }, ct)));
            DrainView view = new([.. drained.Select(osd => new DrainView.Drained(osd, FixedPoint(map.Crush.Tree.WeightOf(osd))))]);
            cli.Show(view, output =>
            {
                output.WriteLine(
                    $"data leaves {string.Join(", ", drained.Select(static o => $"osd.{o}"))}: 'cairn wait clean' tells when it is gone.");
                output.WriteLine("'cairn osd retire' or 'cairn host rm' waits for that, and then stops and removes them.");
                output.WriteLine("To have them back instead:");
                foreach (DrainView.Drained osd in view.Osds)
                {
                    output.WriteLine($"  cairn osd crush reweight osd.{osd.Id} {Units.Number(osd.WeightBefore, "0.#####")}");
                }
            });
        });
    }

    /// <returns>Why it would do harm; null: it would not.</returns>
    internal static string? Objection(OsdMap map, IReadOnlyList<int> drained, IEnumerable<DfReply.Types.Osd> space)
    {
        CrushEditor editor = new(map.Crush);
        foreach (int osd in drained)
        {
            editor.Reweight($"osd.{osd}", 0);
        }

        OsdMap after = map with { Crush = editor.ToMap() };
        PgId[] poorer = [.. RetirementJudge.PgsOf(map).Where(pg => after.MapPg(pg).Up.Length < map.MapPg(pg).Up.Length)];
        if (poorer.Length > 0)
        {
            return $"{poorer.Length} PGs, such as {poorer[0]}, would have fewer copies: CRUSH finds no other place for them";
        }

        return WhyNoRoom(map, drained, space);
    }

    /// <returns>Why the others can't take the data of these OSDs; null: they can.</returns>
    internal static string? WhyNoRoom(OsdMap map, IReadOnlyList<int> drained, IEnumerable<DfReply.Types.Osd> space)
    {
        DfReply.Types.Osd[] known = [.. space.Where(static o => o.Stat is not null)];
        double used = known.Sum(static o => (double)o.Stat.UsedBytes);
        double left = known.Where(o => o.In && !drained.Contains(o.Osd_)).Sum(static o => (double)o.Stat.CapacityBytes);
        (string who, double full) = used > left * map.BackfillfullRatio
            ? ("the others", used / Math.Max(left, 1))
            : FullestHeir(map, drained, known.ToDictionary(static o => o.Osd_, static o => o.Stat));
        return full > map.BackfillfullRatio
            ? $"{who} would be {100 * full:0} % full, over the limit of {map.BackfillfullRatio:0.##} (backfillfull_ratio)"
            : null;
    }

    /// <summary>
    /// Room in the cluster is of no use where a rule can't reach it: with three hosts, all data of a disk stays on its host. This is an
    /// estimate, which takes the PGs of an OSD to be of one size.
    /// </summary>
    /// <returns>The fullest of the OSDs that get data, and the fraction of it that would be used.</returns>
    private static (string Osd, double Full) FullestHeir(OsdMap map, IReadOnlyList<int> drained, Dictionary<int, OsdStat> stats)
    {
        OsdMap before = RetirementJudge.WithAllUp(map, leaving: []);
        OsdMap after = RetirementJudge.WithAllUp(map, drained);
        (int From, int To)[] moves =
        [
            .. RetirementJudge.PgsOf(map).SelectMany(pg =>
            {
                int[] now = [.. before.MapPg(pg).Up.Select(static o => o.Value)];
                return now.Where(drained.Contains).Zip(after.MapPg(pg).Up.Select(static o => o.Value).Except(now));
            }),
        ];
        Dictionary<int, int> pgsFrom = moves.CountBy(static m => m.From).ToDictionary();
        double BytesOfPg(int from) => (double)(stats.GetValueOrDefault(from)?.UsedBytes ?? 0) / pgsFrom[from];
        return moves.Where(m => stats.GetValueOrDefault(m.To)?.CapacityBytes > 0)
            .GroupBy(static m => m.To, m => BytesOfPg(m.From))
            .Select(gets => (Osd: $"osd.{gets.Key}", Full: (stats[gets.Key].UsedBytes + gets.Sum()) / stats[gets.Key].CapacityBytes))
            .DefaultIfEmpty(("", 0))
            .MaxBy(static heir => heir.Item2);
    }

    private static double FixedPoint(uint? weight) => (weight ?? 0) / 65536.0;
}

internal sealed record DrainView(IReadOnlyList<DrainView.Drained> Osds)
{
    internal sealed record Drained(int Id, double WeightBefore);
}
