using System.Collections.Immutable;
using System.IO.Compression;
using System.Text.Json;
using Cairn.Crush;
using Cairn.Crush.Text;

namespace Cairn.Maps.Tests;

/// <summary>The golden OSDMap and what Ceph makes of it.</summary>
internal static class Vectors
{
    public static readonly string[] States =
        ["plain", "affinity", "degraded", "missing-ids", "upmap", "upmap-degraded", "temp", "all-together"];

    public static readonly Guid Fsid = new("6c1a2a0e-7d0f-4a8e-9b59-0d4b2f6f3a11");

    public static string Text(string path)
    {
        using Stream stream = typeof(Vectors).Assembly.GetManifestResourceStream("osdmap-vectors.zip")!;
        using var zip = new ZipArchive(stream, ZipArchiveMode.Read);
        using var reader = new StreamReader(zip.GetEntry(path)!.Open());
        return reader.ReadToEnd();
    }

    public static IEnumerable<string> Lines(string path) => Text(path).Split('\n').Where(l => l.Length > 0 && !l.StartsWith('#'));

    public static OsdMap Map(string state)
    {
        using JsonDocument json = JsonDocument.Parse(Text($"osdmap/{state}.json"));
        JsonElement root = json.RootElement;
        var osds = new OsdState?[root.GetProperty("max_osd").GetInt32()];
        foreach (JsonElement osd in root.GetProperty("osds").EnumerateArray())
        {
            osds[osd.GetProperty("osd").GetInt32()] = osd.GetProperty("exists").GetBoolean() ? Osd(osd) : null;
        }

        return new OsdMap
        {
            Fsid = Fsid,
            Epoch = new Epoch(7),
            Crush = CrushText.Read(Text("osdmap/map.crush")),
            Osds = [.. osds],
            Pools = root.GetProperty("pools").EnumerateArray().Select(ReadPool).ToImmutableSortedDictionary(p => p.Id, p => p),
            PgUpmap = ByPg(root, "pg_upmap", Osds),
            PgUpmapItems = ByPg(root, "pg_upmap_items", v => v.EnumerateArray().Select(p => (Osds(p)[0], Osds(p)[1])).ToImmutableArray()),
            PgTemp = ByPg(root, "pg_temp", Osds),
            PrimaryTemp = ByPg(root, "primary_temp", v => new OsdId(v.GetInt32())),
        };
    }

    private static OsdState Osd(JsonElement osd) => new()
    {
        Uuid = Guid.Empty,
        New = false,
        Up = osd.GetProperty("up").GetBoolean(),
        Weight = osd.GetProperty("weight").GetUInt32(),
        PrimaryAffinity = osd.GetProperty("primary_affinity").GetUInt32(),
    };

    private static Pool ReadPool(JsonElement pool) => new()
    {
        Id = pool.GetProperty("pool").GetInt64(),
        Name = pool.GetProperty("pool_name").GetString()!,
        Type = (PoolType)pool.GetProperty("type").GetInt32(),
        Size = pool.GetProperty("size").GetInt32(),
        MinSize = pool.GetProperty("min_size").GetInt32(),
        PgNum = pool.GetProperty("pg_num").GetUInt32(),
        PgpNum = pool.GetProperty("pgp_num").GetUInt32(),
        CrushRule = pool.GetProperty("crush_rule").GetInt32(),
        Flags = pool.GetProperty("hashpspool").GetBoolean() ? PoolFlags.HashPsPool : PoolFlags.None,
    };

    private static ImmutableSortedDictionary<PgId, T> ByPg<T>(JsonElement root, string name, Func<JsonElement, T> read) =>
        root.GetProperty(name).EnumerateArray().ToImmutableSortedDictionary(e => Pg(e[0].GetString()!), e => read(e[1]));

    public static PgId Pg(string text) => PgId.TryParse(text, out PgId pg) ? pg : throw new FormatException(text);

    private static ImmutableArray<OsdId> Osds(JsonElement value) => [.. value.EnumerateArray().Select(v => new OsdId(v.GetInt32()))];
}
