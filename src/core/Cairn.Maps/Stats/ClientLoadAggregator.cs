namespace Cairn.Maps.Stats;

/// <summary>
/// Aggregates client load. An OSD aggregates over its shards and over time, and the leader over all OSDs.
/// </summary>
public static class ClientLoadAggregator
{
    /// <summary>
    /// The number of bytes that count as one additional operation, so that small and large operations can be ranked
    /// together.
    /// </summary>
    private const double BytesPerOp = 64 << 10;

    /// <summary>Returns the cost of a load to the OSDs, in equivalent small operations per second.</summary>
    public static double GetCost(this ClientLoad load) =>
        load.ReadOps + load.WriteOps + ((load.ReadBytes + load.WriteBytes) / BytesPerOp);

    /// <summary>Adds a multiple of another load to this one.</summary>
    /// <returns>This load, modified in place.</returns>
    public static ClientLoad Add(this ClientLoad sum, ClientLoad other, double factor = 1)
    {
        sum.ReadOps += other.ReadOps * factor;
        sum.WriteOps += other.WriteOps * factor;
        sum.ReadBytes += other.ReadBytes * factor;
        sum.WriteBytes += other.WriteBytes * factor;
        sum.ReadSeconds += other.ReadSeconds * factor;
        sum.WriteSeconds += other.WriteSeconds * factor;
        return sum;
    }

    /// <summary>Returns the sum of several loads, without a client name.</summary>
    public static ClientLoad Sum(IEnumerable<ClientLoad> loads, long pool = 0) =>
        loads.Aggregate(new ClientLoad { Pool = pool }, static (sum, load) => sum.Add(load));

    /// <summary>
    /// Returns one entry for each of the busiest clients of a pool, busiest first, followed by one entry per pool for
    /// all other clients, so that the per-pool totals stay exact.
    /// </summary>
    public static IReadOnlyList<ClientLoad> GetTopClients(IEnumerable<ClientLoad> loads, int maxNamed)
    {
        ClientLoad[] all =
        [
            .. loads
                .GroupBy(static l => (l.Client, l.Host, l.Pool))
                .Select(static same =>
                    new ClientLoad
                    {
                        Client = same.Key.Client,
                        Host = same.Key.Host,
                        Pool = same.Key.Pool,
                    }.Add(Sum(same))
                )
                .OrderBy(static l => l.Client.Length == 0)
                .ThenByDescending(GetCost),
        ];
        int named = Math.Min(maxNamed, all.Count(static l => l.Client.Length > 0));
        return
        [
            .. all.Take(named),
            .. all.Skip(named).GroupBy(static l => l.Pool).Select(static others => Sum(others, others.Key)),
        ];
    }
}
