using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Cluster;

internal static class OsdMapCliExtensions
{
    private static readonly TimeSpan ConfirmTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Fetches the cluster's latest map. Without a quorum, returns the map of any monitor and prints a warning.</summary>
    public static async Task<OsdMap> GetMapAsync(this MonitorConnection monitorConnection, CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(ConfirmTimeout, monitorConnection.Time, cancellationToken);
        MapUpdate update;
        try
        {
            update = await monitorConnection.CallAsync(
                (m, options) => m.GetMapsAsync(new GetMapsRequest { Confirm = true }, options), limit.Token);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            update = await monitorConnection.CallAsync((m, options) => m.GetMapsAsync(new GetMapsRequest(), options), cancellationToken);
            await Console.Error.WriteLineAsync(
                $"cairn: the monitors have no quorum; using map e{update.LastEpoch}, which may be out of date");
        }

        OsdMap map = OsdMap.Decode(update.Full.Span);
        monitorConnection.Identity.ApplyMap(map);
        return map;
    }

    /// <exception cref="CliException">The pool does not exist.</exception>
    public static Pool RequirePool(this OsdMap map, string name)
    {
        string others = map.Pools.Count == 0 ? "" : $" (existing pools: {string.Join(", ", map.Pools.Values.Select(static p => p.Name))})";
        return map.FindPool(name) ?? throw new CliException(ErrorCode.PoolNotFound, $"pool '{name}' does not exist{others}");
    }

    /// <exception cref="CliException">The map has no such OSD.</exception>
    public static OsdId RequireOsd(this OsdMap map, string text) =>
        ArgumentFactory.TryParseOsd(text, out OsdId osd) && map.GetOsd(osd) is not null
            ? osd
            : throw new CliException(ErrorCode.OsdNotFound, $"OSD '{text}' does not exist");

    /// <exception cref="CliException">The text is not a PG ID, or the map has no such PG.</exception>
    public static PgId RequirePg(this OsdMap map, string text)
    {
        if (!PgId.TryParse(text, out PgId pg))
        {
            throw new CliException(ErrorCode.Usage, $"invalid PG ID '{text}': expected POOL-ID.PG-NUMBER, such as 1.2f");
        }

        return map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum
            ? pg
            : throw new CliException(ErrorCode.PgNotFound, $"pg {pg} does not exist");
    }
}
