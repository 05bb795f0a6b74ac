using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Status;

/// <summary>The sources of load. Each list is sorted with the busiest entry first.</summary>
public sealed record ClusterLoad(
    IReadOnlyList<LoadRow> Pools,
    IReadOnlyList<ClientLoadRow> Clients,
    IReadOnlyList<LoadRow> Osds
)
{
    /// <summary>
    /// The open volumes, as POOL/NAME. Their clients measure the latency, so it includes the network and any waiting.
    /// </summary>
    public IReadOnlyList<LoadRow> Volumes { get; init; } = [];

    internal static ClusterLoad From(LoadReply reply)
    {
        IReadOnlyList<LoadRow> pools = [.. reply.Pools.Select(ToRow)];
        IReadOnlyList<ClientLoadRow> clients = [.. reply.Clients.Select(ToClientRow)];
        IReadOnlyList<LoadRow> osds = [.. reply.Osds.Select(ToRow)];
        return new ClusterLoad(pools, clients, osds) { Volumes = [.. reply.Volumes.Select(ToRow)] };
    }

    private static ClientLoadRow ToClientRow(LoadReply.Types.Row row) =>
        new(row.Load.Client, row.Load.Host, Pool: row.Name, GetReads(row.Load), GetWrites(row.Load));

    private static LoadRow ToRow(LoadReply.Types.Row row) => new(row.Name, GetReads(row.Load), GetWrites(row.Load));

    private static IoStats GetReads(ClientLoad load) => ToStats(load.ReadOps, load.ReadBytes, load.ReadSeconds);

    private static IoStats GetWrites(ClientLoad load) => ToStats(load.WriteOps, load.WriteBytes, load.WriteSeconds);

    private static IoStats ToStats(double ops, double bytes, double seconds)
    {
        double latencyMs = ops > 0 ? 1000 * seconds / ops : 0;
        return new IoStats(ops, bytes, latencyMs);
    }
}

/// <summary>The reads or the writes of the last few seconds.</summary>
/// <param name="LatencyMs">The mean time from a request's arrival at the OSD to the reply.</param>
public sealed record IoStats(double OpsPerSecond, double BytesPerSecond, double LatencyMs);

/// <summary>The load on a pool, a volume or an OSD.</summary>
public sealed record LoadRow(string Name, IoStats Reads, IoStats Writes);

/// <summary>The load from one client on one pool.</summary>
/// <param name="Client">The client name, or empty for the total of all unlisted clients.</param>
public sealed record ClientLoadRow(string Client, string Host, string Pool, IoStats Reads, IoStats Writes);
