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
        Pool? pool = map.FindPool(name);
        if (pool is not null)
        {
            return pool;
        }

        string message = $"pool '{name}' does not exist";
        if (map.Pools.Count > 0)
        {
            string existing = string.Join(", ", map.Pools.Values.Select(static p => p.Name));
            message += $" (existing pools: {existing})";
        }

        throw new AdminException(ErrorCode.PoolNotFound, message);
    }

    public static OsdId RequireOsd(this OsdMap map, string text)
    {
        int? id = OsdManager.ParseId(text);
        if (id is null || !map.HasOsd(id.Value))
        {
            throw new AdminException(ErrorCode.OsdNotFound, $"OSD '{text}' does not exist");
        }

        return new OsdId(id.Value);
    }

    public static PgId RequirePg(this OsdMap map, string text)
    {
        if (!PgId.TryParse(text, out PgId pg))
        {
            throw new AdminException(
                ErrorCode.Usage,
                $"invalid PG ID '{text}': expected POOL-ID.PG-NUMBER, such as 1.2f"
            );
        }

        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            throw new AdminException(ErrorCode.PgNotFound, $"pg {pg} does not exist");
        }

        return pg;
    }

    public static OsdId RequirePrimary(this OsdMap map, PgId pg)
    {
        OsdId primary = map.MapPg(pg).ActingPrimary;
        if (!map.IsUp(primary))
        {
            throw new AdminException(ErrorCode.PgUnavailable, $"pg {pg} has no running primary OSD");
        }

        return primary;
    }

    /// <summary>Lists the OSDs that exist, in the order of their IDs.</summary>
    public static IEnumerable<OsdId> GetOsdIds(this OsdMap map) =>
        Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id] is not null).Select(static id => new OsdId(id));

    /// <summary>Gets the name of the OSD's parent bucket.</summary>
    /// <returns>Null if the OSD has no location in the CRUSH map yet.</returns>
    public static string? GetHostName(this OsdMap map, int osd) =>
        map.Crush.Tree.GetLocation(osd) is [var parent, ..] ? parent.Name : null;

    /// <summary>Selects OSDs by ID or by CRUSH bucket, because administrators usually work with entire hosts.</summary>
    public static async Task<SelectedOsds> SelectOsdsAsync(
        this MonitorConnection connection,
        IEnumerable<string> names,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await connection.GetMapAsync(cancellationToken);
        string[] given = [.. names];
        List<int> chosen = [];
        foreach (string name in given)
        {
            int? osd = OsdManager.ParseId(name);
            if (osd is not null)
            {
                chosen.Add(osd.Value);
                continue;
            }

            chosen.AddRange(RequireOsdsInBucket(map, name));
        }

        return new SelectedOsds(map, [.. chosen.Distinct()], given);
    }

    private static int[] RequireOsdsInBucket(OsdMap map, string name)
    {
        int? bucket = map.Crush.Tree.FindItem(name);
        if (bucket is null)
        {
            throw new AdminException(
                ErrorCode.HostNotFound,
                $"'{name}' is not an OSD, host or other CRUSH bucket; see 'cairn osd tree'"
            );
        }

        int[] osds = [.. map.Crush.Tree.GetDevicesUnder(bucket.Value).Where(id => map.HasOsd(id))];
        if (osds.Length == 0)
        {
            throw new AdminException(ErrorCode.HostNotFound, $"bucket '{name}' contains no OSDs");
        }

        return osds;
    }

    private static bool HasOsd(this OsdMap map, int id) => map.GetOsd(new OsdId(id)) is not null;
}
