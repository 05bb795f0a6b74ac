using System.Text.Json.Serialization;
using Cairn.Admin.Connection;
using Cairn.Admin.Crush;
using Cairn.Admin.Pools;
using Cairn.Crush;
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
    internal static OsdMapInfo From(OsdMap map)
    {
        IEnumerable<OsdInfo> osds = map.GetOsdIds().Select(id => ToInfo(id.Value, map.GetOsd(id)!));
        IEnumerable<PoolInfo> pools = map.Pools.Values.Select(pool => PoolInfo.From(pool, map));
        Dictionary<string, int[]> pgTemp = map.PgTemp.ToDictionary(
            static entry => $"{entry.Key}",
            static entry => entry.Value.Select(static osd => osd.Value).ToArray()
        );
        return new OsdMapInfo(
            map.Fsid,
            map.Epoch.Value,
            map.ModifiedUnixMs,
            OsdMapFlagNames.Format(map.Flags),
            map.FullRatio,
            map.BackfillfullRatio,
            map.NearfullRatio,
            [.. osds],
            [.. pools],
            pgTemp
        );
    }

    private static OsdInfo ToInfo(int id, OsdState state) =>
        new(
            id,
            state.Uuid,
            state.Up,
            state.In,
            (double)state.Weight / OsdState.FullWeight,
            (double)state.PrimaryAffinity / OsdState.FullWeight,
            state.UpFrom.Value,
            state.UpThru.Value,
            state.DownAt.Value,
            state.LostAt.Value,
            state.DataAddress,
            state.HeartbeatAddress,
            state.AdminAddress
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
        List<CrushTreeRow> rows = [];
        foreach (CrushBucket root in map.Crush.Tree.Roots.OrderByDescending(static bucket => bucket.Id))
        {
            rows.AddRange(CrushTreeRow.ListSubtree(map.Crush, root.Id, root.Weight, depth: 0));
        }

        IEnumerable<OsdId> unplaced = map.GetOsdIds().Where(osd => map.Crush.Tree.GetWeight(osd.Value) is null);
        foreach (OsdId osd in unplaced)
        {
            string? deviceClass = map.Crush.Devices.GetValueOrDefault(osd.Value)?.Class;
            rows.Add(new CrushTreeRow(osd.Value, $"{osd}", "osd", Depth: 0, Weight: 0, deviceClass));
        }

        return [.. rows.Select(row => FromCrushRow(map, row))];
    }

    /// <summary>Converts a row of the CRUSH tree. The row of an OSD also gets the OSD's state from the map.</summary>
    private static OsdTreeRow FromCrushRow(OsdMap map, CrushTreeRow item)
    {
        bool isBucket = item.Id < 0;
        if (isBucket)
        {
            return new OsdTreeRow(item.Id, item.Name, item.Type, item.Depth, item.Weight);
        }

        OsdTreeRow row = new(item.Id, $"osd.{item.Id}", "osd", item.Depth, item.Weight, item.Class);
        OsdState? state = map.GetOsd(new OsdId(item.Id));
        if (state is null)
        {
            return row with { Status = OsdStatus.DoesNotExist };
        }

        return row with
        {
            Status = GetStatus(state),
            Reweight = (double)state.Weight / OsdState.FullWeight,
            PrimaryAffinity = (double)state.PrimaryAffinity / OsdState.FullWeight,
        };
    }

    private static OsdStatus GetStatus(OsdState state)
    {
        if (state.Destroyed)
        {
            return OsdStatus.Destroyed;
        }

        return state.Up ? OsdStatus.Up : OsdStatus.Down;
    }
}
