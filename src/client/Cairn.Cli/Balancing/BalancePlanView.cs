using System.Collections.Immutable;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Monitor.State.Balancing;

namespace Cairn.Cli.Balancing;

/// <summary>The changes in a balancer plan: the upmap pairs of each PG before and after.</summary>
internal sealed record BalancePlanView(
    bool Applied, int Moves, long Replicas, double DeviationBefore, double DeviationAfter, IReadOnlyList<BalancePlanView.Entry> Pgs)
{
    internal sealed record Entry(string Pg, string Before, string After);

    public static BalancePlanView From(OsdMap map, BalancerPlan plan, bool applied) => new(
        applied,
        plan.Moves,
        map.Pools.Values.Sum(p => (long)p.PgNum * p.Size),
        plan.DeviationBefore,
        plan.DeviationAfter,
        [.. plan.Items.Select(
            i => new Entry(i.Key.ToString(), FormatItems(map.PgUpmapItems.GetValueOrDefault(i.Key, [])), FormatItems(i.Value)))]);

    public void Write(TextWriter output)
    {
        output.WriteLine(
            $"maximum deviation from target: {UnitFormatter.FormatNumber(DeviationBefore, "0.0")} PGs before, "
            + $"{UnitFormatter.FormatNumber(DeviationAfter, "0.0")} after");
        if (Pgs.Count == 0)
        {
            output.WriteLine("nothing to do");
            return;
        }

        output.WriteLine(
            $"{Moves} of {Replicas} replicas to move ({UnitFormatter.FormatNumber(100.0 * Moves / Math.Max(1, Replicas), "0.0")}%)");
        TextTable table = new("PG", "OLD UPMAP", "NEW UPMAP");
        foreach (Entry entry in Pgs)
        {
            table.AddRow(entry.Pg, entry.Before, entry.After);
        }

        table.Write(output);
        output.WriteLine(Applied ? "applied" : "dry run; use --apply to apply this plan");
    }

    private static string FormatItems(ImmutableArray<(OsdId From, OsdId To)> items) =>
        items.IsEmpty ? "-" : string.Join(' ', items.Select(i => $"{i.From.Value}>{i.To.Value}"));
}
