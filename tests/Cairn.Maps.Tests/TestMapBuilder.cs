using System.Collections.Immutable;
using System.Globalization;
using Cairn.Crush;
using Cairn.Crush.Editing;

namespace Cairn.Maps.Tests;

/// <summary>Builds small cluster maps for tests.</summary>
internal static class TestMapBuilder
{
    /// <summary>The CRUSH weight 1.0, in 16.16 fixed point.</summary>
    private const uint UnitWeight = 0x10000;

    /// <summary>
    /// Builds a map of equal hosts in racks, with all OSDs up and in. Rule 0 places replicas on different hosts.
    /// </summary>
    public static OsdMap Build(int racks, int hosts, int osdsPerHost, Func<int, uint>? getWeight = null)
    {
        var editor = new CrushEditor(CrushMap.CreateDefault());
        int count = racks * hosts * osdsPerHost;
        for (int id = 0; id < count; id++)
        {
            int host = id / osdsPerHost;
            editor.SetDevice(
                id,
                getWeight?.Invoke(id) ?? UnitWeight,
                [new("host", $"h{host}"), new("rack", $"r{host / hosts}"), new("root", "default")]
            );
        }

        return new OsdMap
        {
            Fsid = CephTestVectors.Fsid,
            Epoch = new Epoch(1),
            Crush = editor.ToMap(),
            Osds = [.. Enumerable.Range(0, count).Select(CreateOsd)],
        };
    }

    public static OsdState CreateOsd(int id) =>
        new()
        {
            Uuid = new Guid(id, 1, 2, [3, 4, 5, 6, 7, 8, 9, 10]),
            Up = true,
            New = false,
            Weight = OsdState.FullWeight,
            UpFrom = new Epoch(1),
            DataAddress = string.Create(CultureInfo.InvariantCulture, $"10.0.0.{id % 250}:6800"),
        };

    public static OsdMap WithPool(this OsdMap map, long id, uint pgNum, int size = 3, int rule = 0) =>
        map with
        {
            MaxPoolId = Math.Max(map.MaxPoolId, id),
            Pools = map.Pools.SetItem(
                id,
                new Pool
                {
                    Id = id,
                    Name = $"pool{id}",
                    Size = size,
                    MinSize = size - (size / 2),
                    PgNum = pgNum,
                    PgpNum = pgNum,
                    CrushRule = rule,
                }
            ),
        };

    public static OsdMap WithOsd(this OsdMap map, int id, Func<OsdState, OsdState> change) =>
        map with
        {
            Osds = map.Osds.SetItem(id, change(map.Osds[id]!)),
        };
}
