using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Status;

/// <summary>`cairn df`: shows space usage by pool.</summary>
internal static class DfCommand
{
    public static Command Create() =>
        new Command("df", "Show the space usage of the cluster and its pools.").WithAction(async (cli, cancellationToken) =>
        {
            DfView view = DfView.From(await cli.Monitors.GetDfAsync(cancellationToken));
            cli.Show(view, view.Write);
        });
}

internal sealed record DfView(ulong CapacityBytes, ulong UsedBytes, ulong AvailableBytes, IReadOnlyList<DfView.Pool> Pools)
{
    internal sealed record Pool(
        long Id, string Name, uint Pgs, ulong Objects, ulong Bytes, ulong SnapshotBytes, ulong UsedBytes, ulong AvailableBytes);

    public static DfView From(DfReply reply) => new(
        reply.CapacityBytes,
        reply.UsedBytes,
        reply.AvailableBytes,
        [.. reply.Pools.Select(p => new Pool(p.Id, p.Name, p.Pgs, p.Objects, p.Bytes, p.SnapshotBytes, p.UsedBytes, p.AvailableBytes))]);

    public void Write(TextWriter output)
    {
        output.WriteLine(
            $"{UnitFormatter.FormatBytes(UsedBytes)} used of {UnitFormatter.FormatBytes(CapacityBytes)} "
            + $"({UnitFormatter.FormatPercent(UsedBytes, CapacityBytes)}%), "
            + $"{UnitFormatter.FormatBytes(AvailableBytes)} available");
        output.WriteLine();
        TextTable table = new TextTable("POOL", "ID", "PGS", "OBJECTS", "STORED", "(SNAPSHOTS)", "USED", "MAX AVAIL")
            .AlignRight(1, 2, 3, 4, 5, 6, 7);
        foreach (Pool pool in Pools)
        {
            table.AddRow(
                pool.Name,
                pool.Id.ToString(CultureInfo.InvariantCulture),
                pool.Pgs.ToString(CultureInfo.InvariantCulture),
                UnitFormatter.FormatCount(pool.Objects),
                UnitFormatter.FormatBytes(pool.Bytes),
                UnitFormatter.FormatBytes(pool.SnapshotBytes),
                UnitFormatter.FormatBytes(pool.UsedBytes),
                UnitFormatter.FormatBytes(pool.AvailableBytes));
        }

        table.Write(output);
    }
}
