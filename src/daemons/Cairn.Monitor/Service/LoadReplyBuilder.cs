using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Volumes;
using Row = Cairn.Messaging.Wire.LoadReply.Types.Row;

namespace Cairn.Monitor.Service;

/// <summary>Builds the client load tables by pool, by client, by volume and by OSD.</summary>
internal static class LoadReplyBuilder
{
    private const uint MaxRows = 1000;

    /// <summary>
    /// Builds the tables of I/O load by pool, client, volume and OSD, each with the highest load first. All but the
    /// pool table are limited to the requested number of rows.
    /// </summary>
    public static LoadReply Build(
        OsdMap map,
        IReadOnlyList<(OsdId Osd, IReadOnlyList<ClientLoad> Load)> osds,
        IReadOnlyList<VolumeLoadReport> volumes,
        uint rows
    )
    {
        int rowLimit = (int)Math.Clamp(rows, 1, MaxRows);
        IEnumerable<ClientLoad> loadsInExistingPools = osds.SelectMany(static osd => osd.Load)
            .Where(load => map.Pools.ContainsKey(load.Pool));

        // The busiest clients come first, followed by one entry per pool for all others, so the pool totals are exact.
        IReadOnlyList<ClientLoad> clients = ClientLoadAggregator.GetTopClients(loadsInExistingPools, rowLimit);
        ILookup<long, ClientLoad> clientsByPool = clients.ToLookup(static load => load.Pool);

        IEnumerable<Row> poolRows = map.Pools.Values.Select(pool => CreatePoolRow(pool, clientsByPool[pool.Id]));
        IEnumerable<Row> clientRows = clients.Select(load => CreateRow(map.Pools[load.Pool].Name, load));
        IEnumerable<Row> volumeRows = volumes.Select(static v => CreateRow($"{v.Pool}/{v.Volume}", v.Rate));
        IEnumerable<Row> osdRows = osds.Select(static osd => CreateOsdRow(osd.Osd, osd.Load));
        return new LoadReply
        {
            Pools = { SortByCost(poolRows) },
            Clients = { clientRows },
            Volumes = { SortByCost(volumeRows).Take(rowLimit) },
            Osds = { SortByCost(osdRows).Take(rowLimit) },
        };
    }

    private static Row CreatePoolRow(Pool pool, IEnumerable<ClientLoad> loads) =>
        CreateRow(pool.Name, ClientLoadAggregator.Sum(loads, pool.Id));

    private static Row CreateOsdRow(OsdId osd, IReadOnlyList<ClientLoad> loads) =>
        CreateRow(osd.ToString(), ClientLoadAggregator.Sum(loads));

    private static Row CreateRow(string name, ClientLoad load) => new() { Name = name, Load = load };

    private static IEnumerable<Row> SortByCost(IEnumerable<Row> rows) =>
        rows.OrderByDescending(static row => row.Load.GetCost());
}
