using System.Globalization;
using System.Text;
using System.Text.Json;

namespace Cairn.Maps.Tests;

public sealed class PgMappingVectorTests
{
    public static TheoryData<string> States => [.. CephTestVectors.States];

    [Theory]
    [MemberData(nameof(States))]
    public void The_raw_up_and_acting_sets_of_every_PG_match_Ceph(string state)
    {
        OsdMap map = CephTestVectors.LoadMap(state);
        int checkedPgs = 0;
        foreach (string line in CephTestVectors.ReadLines($"osdmap/{state}.pgs"))
        {
            PgId pg = CephTestVectors.ParsePg(line.Split(' ')[0]);
            Assert.Equal(line, Describe(map, pg));
            checkedPgs++;
        }

        Assert.Equal(map.Pools.Values.Sum(p => p.PgNum), checkedPgs);
    }

    [Theory]
    [MemberData(nameof(States))]
    public void Cached_CRUSH_results_give_the_same_mapping_when_OSDs_go_down(string state)
    {
        OsdMap map = CephTestVectors.LoadMap(state);
        OsdMap later = map with
        {
            Osds = [.. map.Osds.Select(static (o, id) => o is null || id % 3 > 0 ? o : o with { Up = false })],
        };
        Assert.True(later.HasSameCrushInputs(map));
        foreach (Pool pool in map.Pools.Values)
        {
            PoolMapping poolMapping = PoolMapping.Compute(map, pool.Id);
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                PgMapping expected = later.MapPg(new PgId(pool.Id, seed));
                PgMapping mapped = poolMapping.RecomputeMapping(later, seed);
                Assert.Equal((expected.UpPrimary, expected.ActingPrimary), (mapped.UpPrimary, mapped.ActingPrimary));
                Assert.True(expected.Up.SequenceEqual(mapped.Up) && expected.Acting.SequenceEqual(mapped.Acting));
            }
        }
    }

    [Theory]
    [MemberData(nameof(States))]
    public void Mapping_an_entire_pool_matches_mapping_each_PG(string state)
    {
        OsdMap map = CephTestVectors.LoadMap(state);
        foreach (Pool pool in map.Pools.Values)
        {
            PoolMapping poolMapping = PoolMapping.Compute(map, pool.Id);
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                PgMapping expected = map.MapPg(new PgId(pool.Id, seed));
                PgMapping mapped = poolMapping[seed];
                Assert.Equal(expected.Up, mapped.Up);
                Assert.Equal(expected.UpPrimary, mapped.UpPrimary);
                Assert.Equal(expected.Acting, mapped.Acting);
                Assert.Equal(expected.ActingPrimary, mapped.ActingPrimary);
            }
        }
    }

    [Fact]
    public void Every_object_maps_to_the_same_PG_as_in_Ceph()
    {
        OsdMap map = CephTestVectors.LoadMap("plain");
        foreach (string line in CephTestVectors.ReadLines("osdmap/objects.jsonl"))
        {
            using JsonDocument json = JsonDocument.Parse(line);
            JsonElement row = json.RootElement;
            string nspace = row[1].GetString()!;
            string name = row[2].GetString()!;
            Assert.Equal(
                row[3].GetString(),
                ObjectHash.Compute(nspace, name).ToString("x", CultureInfo.InvariantCulture)
            );
            PgId pg = map.ObjectToPg(row[0].GetInt64(), nspace, name);
            Assert.Equal(row[4].GetString(), pg.Seed.ToString("x", CultureInfo.InvariantCulture));
        }
    }

    [Fact]
    public void The_string_hash_matches_Ceph_for_names_of_any_length_and_content()
    {
        foreach (string line in CephTestVectors.ReadLines("hash/str-hash.txt"))
        {
            string[] columns = line.Split(' ');
            byte[] name = columns[0] == "." ? [] : Convert.FromHexString(columns[0]);
            Assert.Equal(columns[1], ObjectHash.Rjenkins(name).ToString("x8", CultureInfo.InvariantCulture));
        }
    }

    private static string Describe(OsdMap map, PgId pg)
    {
        Pool pool = map.Pools[pg.Pool];
        Span<int> raw = new int[map.GetMaxSetSize(pool)];
        raw = raw[..map.ComputeRawSet(pool, pg, raw)];
        PgMapping mapping = map.MapPg(pg);
        var text = new StringBuilder();
        text.Append(
            CultureInfo.InvariantCulture,
            $"{pg} {FormatSet(raw.ToArray())} {raw.ToArray().FirstOrDefault(o => o != int.MaxValue, -1)} "
        );
        text.Append(
            CultureInfo.InvariantCulture,
            $"{FormatSet(mapping.Up.Select(o => o.Value))} {mapping.UpPrimary.Value} "
        );
        text.Append(
            CultureInfo.InvariantCulture,
            $"{FormatSet(mapping.Acting.Select(o => o.Value))} {mapping.ActingPrimary.Value}"
        );
        return text.ToString();
    }

    private static string FormatSet(IEnumerable<int> osds) =>
        osds.Any()
            ? string.Join(',', osds.Select(o => o == int.MaxValue ? "-" : o.ToString(CultureInfo.InvariantCulture)))
            : ".";
}
