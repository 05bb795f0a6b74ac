using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.Service;

/// <summary>Builds the client load tables by pool, by client, by volume and by OSD.</summary>
internal static class LoadReplyBuilder
{
    private const uint MaxRows = 1000;

    public static LoadReply Build(
        OsdMap map,
        IReadOnlyList<(OsdId Osd, IReadOnlyList<ClientLoad> Load)> osds,
        IReadOnlyList<VolumeLoadReport> volumes,
        uint rows
    )
    {
        int rowLimit = (int)Math.Clamp(rows, 1, MaxRows);
        IReadOnlyList<ClientLoad> clients = ClientLoadAggregator.GetTopClients(
            osds.SelectMany(static o => o.Load).Where(l => map.Pools.ContainsKey(l.Pool)),
            rowLimit
        );
        ILookup<long, ClientLoad> pools = clients.ToLookup(static l => l.Pool);
        return new LoadReply
        {
            Pools =
            {
                SortByCost(
                    map.Pools.Values.Select(pool =>
                        CreateRow(pool.Name, ClientLoadAggregator.Sum(pools[pool.Id], pool.Id))
                    )
                ),
            },
            Clients = { clients.Select(load => CreateRow(map.Pools[load.Pool].Name, load)) },
            Volumes =
            {
                SortByCost(volumes.Select(static v => CreateRow($"{v.Pool}/{v.Volume}", v.Rate))).Take(rowLimit),
            },
            Osds =
            {
                SortByCost(osds.Select(static o => CreateRow(o.Osd.ToString(), ClientLoadAggregator.Sum(o.Load))))
                    .Take(rowLimit),
            },
        };
    }

    private static LoadReply.Types.Row CreateRow(string name, ClientLoad load) => new() { Name = name, Load = load };

    private static IEnumerable<LoadReply.Types.Row> SortByCost(IEnumerable<LoadReply.Types.Row> rows) =>
        rows.OrderByDescending(static row => row.Load.GetCost());
}
