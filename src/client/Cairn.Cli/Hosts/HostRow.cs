using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Hosts;

/// <summary>One row of `cairn host ls`.</summary>
/// <param name="NoOut">The host's OSDs that have the per-OSD noout flag.</param>
internal sealed record HostRow(
    string Host, IReadOnlyList<int> Osds, int Up, int In, ulong CapacityBytes, ulong UsedBytes, bool Maintenance, IReadOnlyList<int> NoOut)
{
    public static IReadOnlyList<HostRow> From(OsdMap map, DfReply space) =>
    [
        .. space.Osds.GroupBy(osd => GetHostName(map, osd.Osd_)).Where(static host => host.Key is not null)
            .OrderBy(static host => host.Key, StringComparer.Ordinal)
            .Select(static host => new HostRow(
                host.Key!,
                [.. host.Select(static o => o.Osd_)],
                host.Count(static o => o.Up),
                host.Count(static o => o.In),
                (ulong)host.Sum(static o => (long)(o.Stat?.CapacityBytes ?? 0)),
                (ulong)host.Sum(static o => (long)(o.Stat?.UsedBytes ?? 0)),
                host.Any(static o => o.InMaintenance),
                [.. host.Where(static o => o.NoOut).Select(static o => o.Osd_)])),
    ];

    /// <returns>Null if the OSD has no location in the CRUSH map yet.</returns>
    public static string? GetHostName(OsdMap map, int osd) => map.Crush.Tree.GetLocation(osd) is [var parent, ..] ? parent.Name : null;

    public static void Write(TextWriter output, IReadOnlyList<HostRow> rows)
    {
        TextTable table = new TextTable("HOST", "UP", "IN", "SIZE", "USED", "STATE", "OSDS").AlignRight(1, 2, 3, 4);
        foreach (HostRow row in rows)
        {
            table.AddRow(
                row.Host,
                row.Up.ToString(CultureInfo.InvariantCulture),
                row.In.ToString(CultureInfo.InvariantCulture),
                UnitFormatter.FormatBytes(row.CapacityBytes),
                UnitFormatter.FormatBytes(row.UsedBytes),
                row.Maintenance ? "maintenance" : row.NoOut.Count > 0 ? "noout" : "",
                string.Join(',', row.Osds));
        }

        table.Write(output);
    }
}
