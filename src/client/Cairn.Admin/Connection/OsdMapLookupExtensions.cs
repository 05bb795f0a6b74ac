using Cairn.Admin.Osds;
using Cairn.Maps;

namespace Cairn.Admin.Connection;

/// <summary>
/// Resolves the names that administrators use. Each method throws <see cref="AdminException"/> for an unknown name.
/// </summary>
internal static class OsdMapLookupExtensions
{
    public static Pool RequirePool(this OsdMap map, string name)
    {
        string others =
            map.Pools.Count == 0
                ? ""
                : $" (existing pools: {string.Join(", ", map.Pools.Values.Select(static p => p.Name))})";
        return map.FindPool(name)
            ?? throw new AdminException(ErrorCode.PoolNotFound, $"pool '{name}' does not exist{others}");
    }

    public static OsdId RequireOsd(this OsdMap map, string text) =>
        OsdManager.ParseId(text) is { } id && map.GetOsd(new OsdId(id)) is not null
            ? new OsdId(id)
            : throw new AdminException(ErrorCode.OsdNotFound, $"OSD '{text}' does not exist");

    public static PgId RequirePg(this OsdMap map, string text) =>
        !PgId.TryParse(text, out PgId pg)
            ? throw new AdminException(
                ErrorCode.Usage,
                $"invalid PG ID '{text}': expected POOL-ID.PG-NUMBER, such as 1.2f"
            )
        : map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum ? pg
        : throw new AdminException(ErrorCode.PgNotFound, $"pg {pg} does not exist");

    public static OsdId RequirePrimary(this OsdMap map, PgId pg) =>
        map.MapPg(pg).ActingPrimary is var primary && map.IsUp(primary)
            ? primary
            : throw new AdminException(ErrorCode.PgUnavailable, $"pg {pg} has no running primary OSD");

    public static IEnumerable<OsdId> GetOsdIds(this OsdMap map) =>
        Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id] is not null).Select(static id => new OsdId(id));

    /// <returns>Null if the OSD has no location in the CRUSH map yet.</returns>
    public static string? GetHostName(this OsdMap map, int osd) =>
        map.Crush.Tree.GetLocation(osd) is [var parent, ..] ? parent.Name : null;

    /// <summary>Selects OSDs by ID or by CRUSH bucket, because administrators usually work with entire hosts.</summary>
    public static async Task<int[]> SelectOsdsAsync(
        this MonitorConnection connection,
        IEnumerable<string> names,
        CancellationToken cancellationToken
    )
    {
        OsdMap? map = null;
        List<int> chosen = [];
        foreach (string name in names)
        {
            if (OsdManager.ParseId(name) is { } osd)
            {
                chosen.Add(osd);
                continue;
            }

            map ??= await connection.GetMapAsync(cancellationToken);
            int[] below = map.Crush.Tree.FindItem(name) is { } bucket
                ? [.. map.Crush.Tree.GetDevicesUnder(bucket).Where(o => map.GetOsd(new OsdId(o)) is not null)]
                : throw new AdminException(
                    ErrorCode.HostNotFound,
                    $"'{name}' is not an OSD, host or other CRUSH bucket; see 'cairn osd tree'"
                );
            chosen.AddRange(
                below.Length > 0
                    ? below
                    : throw new AdminException(ErrorCode.HostNotFound, $"bucket '{name}' contains no OSDs")
            );
        }

        return [.. chosen.Distinct()];
    }
}
