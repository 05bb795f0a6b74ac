using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd df`: shows the utilization of each OSD and how evenly data is distributed.</summary>
internal static class OsdDfCommand
{
    public static Command Create() => new Command("df", "Show the utilization of each OSD.").WithAction(async (cli, cancellationToken) =>
    {
        OsdDfView view = OsdDfView.From(await cli.Monitors.GetDfAsync(cancellationToken));
        cli.Show(view, view.Write);
    });
}

internal sealed record OsdDfView(IReadOnlyList<OsdDfView.Row> Osds, ulong CapacityBytes, ulong UsedBytes, ulong AvailableBytes)
{
    internal sealed record Row(
        int Id,
        string Status,
        bool In,
        bool Full,
        double CrushWeight,
        double Reweight,
        ulong CapacityBytes,
        ulong UsedBytes,
        ulong StoredBytes,
        ulong AvailableBytes,
        uint Pgs);

    public static OsdDfView From(DfReply reply) => new(
        [.. reply.Osds.Select(o => new Row(
            o.Osd_,
            o.Up ? "up" : "down",
            o.In,
            o.Up && o.Stat is { Full: true },
            o.CrushWeight,
            o.Reweight,
            o.Stat?.CapacityBytes ?? 0,
            o.Stat?.UsedBytes ?? 0,
            o.Stat?.StoredBytes ?? 0,
            o.Stat?.AvailableBytes ?? 0,
            o.Pgs))],
        reply.CapacityBytes,
        reply.UsedBytes,
        reply.AvailableBytes);

    public void Write(TextWriter output)
    {
        double average = CapacityBytes > 0 ? (double)UsedBytes / CapacityBytes : 0;
        TextTable table =
            new TextTable("ID", "WEIGHT", "REWEIGHT", "SIZE", "USED", "DATA", "AVAIL", "%USE", "VAR", "PGS", "STATUS").AlignRight(
            0, 1, 2, 3, 4, 5, 6, 7, 8, 9);
        foreach (Row row in Osds)
        {
            double use = row.CapacityBytes > 0 ? (double)row.UsedBytes / row.CapacityBytes : 0;
            table.AddRow(
                row.Id.ToString(CultureInfo.InvariantCulture),
                UnitFormatter.FormatNumber(row.CrushWeight, "0.00000"),
                UnitFormatter.FormatNumber(row.Reweight, "0.00000"),
                UnitFormatter.FormatBytes(row.CapacityBytes),
                UnitFormatter.FormatBytes(row.UsedBytes),
                UnitFormatter.FormatBytes(row.StoredBytes),
                UnitFormatter.FormatBytes(row.AvailableBytes),
                UnitFormatter.FormatNumber(100 * use),
                UnitFormatter.FormatNumber(average > 0 ? use / average : 0),
                row.Pgs.ToString(CultureInfo.InvariantCulture),
                row.Full ? $"{row.Status}, full" : row.Status);
        }

        table.Write(output);
        output.WriteLine(
            $"TOTAL {UnitFormatter.FormatBytes(CapacityBytes)}, "
            + $"{UnitFormatter.FormatBytes(UsedBytes)} used ({UnitFormatter.FormatNumber(100 * average)}%), "
            + $"{UnitFormatter.FormatBytes(AvailableBytes)} available");
    }
}
