namespace Cairn.Maps.Stats;

/// <summary>Adds up what clients do. An OSD does so over its shards and seconds, and the leading monitor over the OSDs.</summary>
public static class LoadSums
{
    /// <summary>To rank small and large operations together, this many bytes count as one more operation.</summary>
    private const double BytesPerOp = 64 << 10;

    /// <summary>How busy a load keeps OSDs, in small operations a second.</summary>
    public static double Cost(this ClientLoad load) => load.ReadOps + load.WriteOps + ((load.ReadBytes + load.WriteBytes) / BytesPerOp);

    /// <summary>Adds a multiple of another load's numbers to this one.</summary>
    /// <returns>This load, which has been changed in place.</returns>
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

    /// <summary>The sum of several loads. It names no client.</summary>
    public static ClientLoad Sum(IEnumerable<ClientLoad> loads, long pool = 0) =>
        loads.Aggregate(new ClientLoad { Pool = pool }, static (sum, load) => sum.Add(load));

    /// <summary>
    /// One line for each of the busiest clients in a pool, busiest first. A line for each pool follows with the sum of all others, so that
    /// the sums by pool stay exact.
    /// </summary>
    public static IReadOnlyList<ClientLoad> Busiest(IEnumerable<ClientLoad> loads, int namedMax)
    {
        ClientLoad[] all =
        [
            .. loads.GroupBy(static l => (l.Client, l.Host, l.Pool))
                .Select(static same => new ClientLoad { Client = same.Key.Client, Host = same.Key.Host, Pool = same.Key.Pool }
                    .Add(Sum(same)))
                .OrderBy(static l => l.Client.Length == 0)
                .ThenByDescending(Cost),
        ];
        int named = Math.Min(namedMax, all.Count(static l => l.Client.Length > 0));
        return [.. all.Take(named), .. all.Skip(named).GroupBy(static l => l.Pool).Select(static others => Sum(others, others.Key))];
    }
}
