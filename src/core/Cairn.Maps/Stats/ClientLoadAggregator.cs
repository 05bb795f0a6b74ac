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
    public static ClientLoad Sum(IEnumerable<ClientLoad> loads, long pool = 0)
    {
        var sum = new ClientLoad { Pool = pool };
        foreach (ClientLoad load in loads)
        {
            sum.Add(load);
        }

        return sum;
    }

    /// <summary>
    /// Returns one entry for each of the busiest clients of a pool, busiest first, followed by one entry per pool for
    /// all other clients, so that the per-pool totals stay exact.
    /// </summary>
    public static IReadOnlyList<ClientLoad> GetTopClients(IEnumerable<ClientLoad> loads, int maxNamed)
    {
        // Loads without a client name sort last, so they are always counted among the other clients.
        List<ClientLoad> totals = SumByClient(loads);
        ClientLoad[] ranked = [.. totals.OrderBy(static load => load.Client.Length == 0).ThenByDescending(GetCost)];
        int namedCount = ranked.Count(static load => load.Client.Length > 0);
        int topCount = Math.Min(maxNamed, namedCount);

        IEnumerable<ClientLoad> othersByPool = ranked
            .Skip(topCount)
            .GroupBy(static load => load.Pool)
            .Select(static others => Sum(others, pool: others.Key));
        return [.. ranked.Take(topCount), .. othersByPool];
    }

    /// <summary>Returns one total for each combination of client, host and pool.</summary>
    private static List<ClientLoad> SumByClient(IEnumerable<ClientLoad> loads)
    {
        List<ClientLoad> totals = [];
        foreach (var group in loads.GroupBy(static load => (load.Client, load.Host, load.Pool)))
        {
            ClientLoad total = Sum(group, group.Key.Pool);
            total.Client = group.Key.Client;
            total.Host = group.Key.Host;
            totals.Add(total);
        }

        return totals;
    }
}
