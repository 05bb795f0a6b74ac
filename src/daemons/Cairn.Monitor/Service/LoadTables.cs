using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Monitor.Service;

/// <summary>What clients do, by pool, by client and by OSD.</summary>
internal static class LoadTables
{
    private const uint RowsMax = 1000;

    public static LoadReply Of(OsdMap map, IReadOnlyList<(OsdId Osd, IReadOnlyList<ClientLoad> Load)> osds, uint rows)
    {
        int named = (int)Math.Clamp(rows, 1, RowsMax);
        IReadOnlyList<ClientLoad> clients =
            LoadSums.Busiest(osds.SelectMany(static o => o.Load).Where(l => map.Pools.ContainsKey(l.Pool)), named);
        ILookup<long, ClientLoad> pools = clients.ToLookup(static l => l.Pool);
        return new LoadReply
        {
            Pools = { BusiestFirst(map.Pools.Values.Select(pool => Row(pool.Name, LoadSums.Sum(pools[pool.Id], pool.Id)))) },
            Clients = { clients.Select(load => Row(map.Pools[load.Pool].Name, load)) },
            Osds = { BusiestFirst(osds.Select(static o => Row(o.Osd.ToString(), LoadSums.Sum(o.Load)))).Take(named) },
        };
    }

    private static LoadReply.Types.Row Row(string name, ClientLoad load) => new() { Name = name, Load = load };

    private static IEnumerable<LoadReply.Types.Row> BusiestFirst(IEnumerable<LoadReply.Types.Row> rows) =>
        rows.OrderByDescending(static row => row.Load.Cost());
}
