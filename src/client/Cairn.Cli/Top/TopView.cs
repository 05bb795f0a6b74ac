using Cairn.Cli.Shell;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Top;

/// <summary>The output of `cairn top`. Each list is sorted with the busiest entry first.</summary>
internal sealed record TopView(
    IReadOnlyList<TopView.LoadRow> Pools, IReadOnlyList<TopView.ClientRow> Clients, IReadOnlyList<TopView.LoadRow> Osds)
{
    /// <param name="LatencyMs">The mean time from a request's arrival at the OSD to the reply.</param>
    internal sealed record IoStats(double OpsPerSecond, double BytesPerSecond, double LatencyMs)
    {
        public static IoStats From(double ops, double bytes, double seconds) => new(ops, bytes, ops > 0 ? 1000 * seconds / ops : 0);

        public string[] ToCells() => OpsPerSecond > 0
            ? [UnitFormatter.FormatCount(Math.Ceiling(OpsPerSecond)), $"{UnitFormatter.FormatBytes(BytesPerSecond)}/s",
                $"{UnitFormatter.FormatNumber(LatencyMs)}ms"]
            : ["", "", ""];
    }

    internal sealed record LoadRow(string Name, IoStats Reads, IoStats Writes);

    /// <param name="Client">The client name, or empty for the total of all unlisted clients.</param>
    internal sealed record ClientRow(string Client, string Host, string Pool, IoStats Reads, IoStats Writes);

    public static TopView From(LoadReply reply) => new(
        [.. reply.Pools.Select(ToLoadRow)],
        [.. reply.Clients.Select(
            static r => new ClientRow(r.Load.Client, r.Load.Host, r.Name, GetReadStats(r.Load), GetWriteStats(r.Load)))],
        [.. reply.Osds.Select(ToLoadRow)]);

    public void Write(TextWriter output)
    {
        Write(output, ["POOL"], Pools.Select(static p => ((string[])[p.Name], p.Reads, p.Writes)));
        output.WriteLine();
        Write(
            output,
            ["CLIENT", "HOST", "POOL"],
            Clients.Select(static c => ((string[])[c.Client.Length > 0 ? c.Client : "(others)", c.Host, c.Pool], c.Reads, c.Writes)));
        output.WriteLine();
        Write(output, ["OSD"], Osds.Select(static o => ((string[])[o.Name], o.Reads, o.Writes)));
    }

    private static void Write(TextWriter output, string[] titles, IEnumerable<(string[] Names, IoStats Reads, IoStats Writes)> rows)
    {
        TextTable table = new([.. titles, "READS/S", "READ", "READ LAT", "WRITES/S", "WRITE", "WRITE LAT"]);
        table.AlignRight([.. Enumerable.Range(titles.Length, 6)]);
        foreach ((string[] names, IoStats reads, IoStats writes) in rows)
        {
            table.AddRow([.. names, .. reads.ToCells(), .. writes.ToCells()]);
        }

        table.Write(output);
    }

    private static LoadRow ToLoadRow(LoadReply.Types.Row row) => new(row.Name, GetReadStats(row.Load), GetWriteStats(row.Load));

    private static IoStats GetReadStats(ClientLoad load) => IoStats.From(load.ReadOps, load.ReadBytes, load.ReadSeconds);

    private static IoStats GetWriteStats(ClientLoad load) => IoStats.From(load.WriteOps, load.WriteBytes, load.WriteSeconds);
}
