using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Crush;

namespace Cairn.Cli.Crush;

/// <summary>A bucket or device in a map's hierarchy. Parents precede their children, and devices that are in no bucket come last.</summary>
internal sealed record CrushTreeRow(int Id, string Name, string Type, int Depth, double Weight, string? Class = null);

internal static class CrushTreeView
{
    public static void Show(Invocation cli, CrushMap map)
    {
        List<CrushTreeRow> rows = [];
        foreach (CrushBucket root in map.Tree.Roots)
        {
            AddSubtreeRows(map, rows, root.Id, root.Weight, 0);
        }

        foreach (CrushDevice device in map.Devices.Values.Where(d => map.Tree.GetWeight(d.Id) is null))
        {
            AddSubtreeRows(map, rows, device.Id, 0, 0);
        }

        cli.Show<IReadOnlyList<CrushTreeRow>>(rows, output => Write(rows, output));
    }

    private static void AddSubtreeRows(CrushMap map, List<CrushTreeRow> rows, int id, uint weight, int depth)
    {
        string? deviceClass = map.Devices.TryGetValue(id, out CrushDevice? device) ? device.Class : null;
        rows.Add(new CrushTreeRow(id, map.Tree.GetName(id), map.Tree.GetTypeName(id), depth, weight / 65536.0, deviceClass));
        if (id < 0)
        {
            foreach (CrushItem item in map.Buckets[id].Items)
            {
                AddSubtreeRows(map, rows, item.Id, item.Weight, depth + 1);
            }
        }
    }

    private static void Write(IReadOnlyList<CrushTreeRow> rows, TextWriter output)
    {
        TextTable table = new TextTable("ID", "CLASS", "WEIGHT", "TYPE NAME").AlignRight(0, 2);
        foreach (CrushTreeRow row in rows)
        {
            table.AddRow(
                row.Id.ToString(CultureInfo.InvariantCulture),
                row.Class ?? "",
                UnitFormatter.FormatNumber(row.Weight, "0.00000"),
                new string(' ', 4 * row.Depth) + (row.Id >= 0 ? row.Name : $"{row.Type} {row.Name}"));
        }

        table.Write(output);
    }
}
