using Cairn.Cli.Shell;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Top;

/// <summary>What `cairn top` shows. In each list the busiest comes first.</summary>
internal sealed record TopView(
    IReadOnlyList<TopView.NamedLoad> Pools, IReadOnlyList<TopView.LoadOfClient> Clients, IReadOnlyList<TopView.NamedLoad> Osds)
{
    /// <param name="LatencyMs">The mean time from the arrival at the OSD to the answer.</param>
    internal sealed record Flow(double OpsPerSecond, double BytesPerSecond, double LatencyMs)
    {
        public static Flow Of(double ops, double bytes, double seconds) => new(ops, bytes, ops > 0 ? 1000 * seconds / ops : 0);

        public string[] Cells() => OpsPerSecond > 0
            ? [Units.Count(Math.Ceiling(OpsPerSecond)), $"{Units.Bytes(BytesPerSecond)}/s", $"{Units.Number(LatencyMs)}ms"]
            : ["", "", ""];
    }

    internal sealed record NamedLoad(string Name, Flow Reads, Flow Writes);

    /// <param name="Client">Empty: all that are not named.</param>
    internal sealed record LoadOfClient(string Client, string Host, string Pool, Flow Reads, Flow Writes);

    public static TopView Of(LoadReply reply) => new(
        [.. reply.Pools.Select(Named)],
        [.. reply.Clients.Select(static r => new LoadOfClient(r.Load.Client, r.Load.Host, r.Name, Reads(r.Load), Writes(r.Load)))],
        [.. reply.Osds.Select(Named)]);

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

    private static void Write(TextWriter output, string[] titles, IEnumerable<(string[] Names, Flow Reads, Flow Writes)> rows)
    {
        TextTable table = new([.. titles, "READS/S", "READ", "READ TIME", "WRITES/S", "WRITTEN", "WRITE TIME"]);
        table.Right([.. Enumerable.Range(titles.Length, 6)]);
        foreach ((string[] names, Flow reads, Flow writes) in rows)
        {
            table.Add([.. names, .. reads.Cells(), .. writes.Cells()]);
        }

        table.Write(output);
    }

    private static NamedLoad Named(LoadReply.Types.Row row) => new(row.Name, Reads(row.Load), Writes(row.Load));

    private static Flow Reads(ClientLoad load) => Flow.Of(load.ReadOps, load.ReadBytes, load.ReadSeconds);

    private static Flow Writes(ClientLoad load) => Flow.Of(load.WriteOps, load.WriteBytes, load.WriteSeconds);
}
