using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Cluster;

internal static class MapReader
{
    private static readonly TimeSpan ConfirmMax = TimeSpan.FromSeconds(3);

    /// <summary>Fetches the cluster's newest map. Without a quorum it takes any monitor's map, and prints a warning.</summary>
    public static async Task<OsdMap> MapAsync(this Monitors monitors, CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(ConfirmMax, monitors.Time, cancellationToken);
        MapUpdate update;
        try
        {
            update = await monitors.CallAsync((m, options) => m.GetMapsAsync(new GetMapsRequest { Confirm = true }, options), limit.Token);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            update = await monitors.CallAsync((m, options) => m.GetMapsAsync(new GetMapsRequest(), options), cancellationToken);
            await Console.Error.WriteLineAsync(
                $"cairn: the monitors have no quorum: this is by map e{update.LastEpoch}, and there may be newer ones");
        }

        OsdMap map = OsdMap.Decode(update.Full.Span);
        monitors.Identity.Follow(map);
        return map;
    }

    /// <exception cref="CliException">There is no such pool.</exception>
    public static Pool RequirePool(this OsdMap map, string name)
    {
        string others = map.Pools.Count == 0 ? "" : $": there are {string.Join(", ", map.Pools.Values.Select(static p => p.Name))}";
        return map.FindPool(name) ?? throw new CliException(ErrorCode.PoolNotFound, $"there is no pool '{name}'{others}");
    }

    /// <exception cref="CliException">The map has no such OSD.</exception>
    public static OsdId RequireOsd(this OsdMap map, string text) =>
        Arguments.TryParseOsd(text, out OsdId osd) && map.Osd(osd) is not null
            ? osd
            : throw new CliException(ErrorCode.OsdNotFound, $"there is no OSD '{text}'");

    /// <exception cref="CliException">It is no PG id, or the map has no such PG.</exception>
    public static PgId RequirePg(this OsdMap map, string text)
    {
        if (!PgId.TryParse(text, out PgId pg))
        {
            throw new CliException(ErrorCode.Usage, $"'{text}' is no PG: expected POOL-ID.SEED, such as 1.2f");
        }

        return map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum
            ? pg
            : throw new CliException(ErrorCode.PgNotFound, $"there is no PG {pg}");
    }
}
