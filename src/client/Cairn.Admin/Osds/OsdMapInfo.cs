using System.Text.Json.Serialization;
using Cairn.Admin.Connection;
using Cairn.Admin.Crush;
using Cairn.Admin.Pools;
using Cairn.Maps;

namespace Cairn.Admin.Osds;

/// <summary>The OSD map, without its CRUSH map.</summary>
/// <param name="Flags">The cluster flags, separated by commas.</param>
/// <param name="PgTemp">The temporary acting sets, by PG.</param>
public sealed record OsdMapInfo(
    Guid Fsid,
    uint Epoch,
    long ModifiedUnixMs,
    string Flags,
    double FullRatio,
    double BackfillfullRatio,
    double NearfullRatio,
    IReadOnlyList<OsdInfo> Osds,
    IReadOnlyList<PoolInfo> Pools,
    IReadOnlyDictionary<string, int[]> PgTemp
)
{
    internal static OsdMapInfo From(OsdMap map) =>
        new(
            map.Fsid,
            map.Epoch.Value,
            map.ModifiedUnixMs,
            OsdMapFlagNames.Format(map.Flags),
            map.FullRatio,
            map.BackfillfullRatio,
            map.NearfullRatio,
            [.. map.GetOsdIds().Select(id => ToInfo(id.Value, map.GetOsd(id)!))],
            [.. map.Pools.Values.Select(p => PoolInfo.From(p, map))],
            map.PgTemp.ToDictionary(static p => $"{p.Key}", static p => p.Value.Select(static o => o.Value).ToArray())
        );

    private static OsdInfo ToInfo(int id, OsdState s) =>
        new(
            id,
            s.Uuid,
            s.Up,
            s.In,
            (double)s.Weight / OsdState.FullWeight,
            (double)s.PrimaryAffinity / OsdState.FullWeight,
            s.UpFrom.Value,
            s.UpThru.Value,
            s.DownAt.Value,
            s.LostAt.Value,
            s.DataAddress,
            s.HeartbeatAddress,
            s.AdminAddress
        );
}

/// <summary>An OSD in the map. UpFrom, UpThru, DownAt and LostAt are epochs.</summary>
/// <param name="Weight">The override weight, from 0 (out) to 1.</param>
public sealed record OsdInfo(
    int Id,
    Guid Uuid,
    bool Up,
    bool In,
    double Weight,
    double PrimaryAffinity,
    uint UpFrom,
    uint UpThru,
    uint DownAt,
    uint LostAt,
    string DataAddress,
    string HeartbeatAddress,
    string AdminAddress
);

/// <summary>An OSD ID that has been allocated.</summary>
public sealed record NewOsd(int Osd, Guid Uuid, uint Epoch);

/// <summary>Whether an OSD is running.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<OsdStatus>))]
public enum OsdStatus
{
    /// <summary>It is running.</summary>
    [JsonStringEnumMemberName("up")]
    Up,

    /// <summary>It is stopped or unreachable.</summary>
    [JsonStringEnumMemberName("down")]
    Down,

    /// <summary>Its data was discarded, and its ID is reserved for a replacement.</summary>
    [JsonStringEnumMemberName("destroyed")]
    Destroyed,

    /// <summary>It is only in the CRUSH map.</summary>
    [JsonStringEnumMemberName("DNE")]
    DoesNotExist,
}

/// <summary>
/// A bucket or an OSD in tree order: parents precede their children. The last three values are null for a bucket.
/// </summary>
/// <param name="Weight">The CRUSH weight.</param>
public sealed record OsdTreeRow(
    int Id,
    string Name,
    string Type,
    int Depth,
    double Weight,
    string? Class = null,
    OsdStatus? Status = null,
    double? Reweight = null,
    double? PrimaryAffinity = null
)
{
    internal static IReadOnlyList<OsdTreeRow> From(OsdMap map)
    {
        const double One = OsdState.FullWeight;
        IEnumerable<CrushTreeRow> placed = map
            .Crush.Tree.Roots.OrderByDescending(static b => b.Id)
            .SelectMany(root => CrushTreeRow.ListSubtree(map.Crush, root.Id, root.Weight, 0));
        IEnumerable<CrushTreeRow> unplaced = map.GetOsdIds()
            .Where(o => map.Crush.Tree.GetWeight(o.Value) is null)
            .Select(o => new CrushTreeRow(
                o.Value,
                $"{o}",
                "osd",
                0,
                0,
                map.Crush.Devices.GetValueOrDefault(o.Value)?.Class
            ));
        return
        [
            .. placed
                .Concat(unplaced)
                .Select(r =>
                    r.Id < 0 ? new OsdTreeRow(r.Id, r.Name, r.Type, r.Depth, r.Weight)
                    : map.GetOsd(new OsdId(r.Id)) is not { } osd
                        ? new OsdTreeRow(r.Id, $"osd.{r.Id}", "osd", r.Depth, r.Weight, r.Class, OsdStatus.DoesNotExist)
                    : new OsdTreeRow(
                        r.Id,
                        $"osd.{r.Id}",
                        "osd",
                        r.Depth,
                        r.Weight,
                        r.Class,
                        osd.Destroyed ? OsdStatus.Destroyed
                            : osd.Up ? OsdStatus.Up
                            : OsdStatus.Down,
                        osd.Weight / One,
                        osd.PrimaryAffinity / One
                    )
                ),
        ];
    }
}
