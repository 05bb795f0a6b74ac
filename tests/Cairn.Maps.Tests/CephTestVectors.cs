using System.Collections.Immutable;
using System.IO.Compression;
using System.Text.Json;
using Cairn.Crush;
using Cairn.Crush.Text;

namespace Cairn.Maps.Tests;

/// <summary>The golden OSDMap and the mappings that Ceph computes from it.</summary>
internal static class CephTestVectors
{
    public static readonly string[] States =
    [
        "plain",
        "affinity",
        "degraded",
        "missing-ids",
        "upmap",
        "upmap-degraded",
        "temp",
        "all-together",
    ];

    public static readonly Guid Fsid = new("6c1a2a0e-7d0f-4a8e-9b59-0d4b2f6f3a11");

    public static string ReadText(string path)
    {
        using Stream stream = typeof(CephTestVectors).Assembly.GetManifestResourceStream("osdmap-vectors.zip")!;
        using var zip = new ZipArchive(stream, ZipArchiveMode.Read);
        using var reader = new StreamReader(zip.GetEntry(path)!.Open());
        return reader.ReadToEnd();
    }

    public static IEnumerable<string> ReadLines(string path) =>
        ReadText(path).Split('\n').Where(l => l.Length > 0 && !l.StartsWith('#'));

    public static OsdMap LoadMap(string state)
    {
        using JsonDocument json = JsonDocument.Parse(ReadText($"osdmap/{state}.json"));
        JsonElement root = json.RootElement;
        var states = new OsdState?[root.GetProperty("max_osd").GetInt32()];
        foreach (JsonElement element in root.GetProperty("osds").EnumerateArray())
        {
            if (element.GetProperty("exists").GetBoolean())
            {
                int id = element.GetProperty("osd").GetInt32();
                states[id] = ReadOsd(element);
            }
        }

        return new OsdMap
        {
            Fsid = Fsid,
            Epoch = new Epoch(7),
            Crush = CrushText.Read(ReadText("osdmap/map.crush")),
            Osds = [.. states],
            Pools = root.GetProperty("pools")
                .EnumerateArray()
                .Select(ReadPool)
                .ToImmutableSortedDictionary(p => p.Id, p => p),
            PgUpmap = ReadByPg(root, "pg_upmap", ReadOsds),
            PgUpmapItems = ReadByPg(root, "pg_upmap_items", v =>
                v.EnumerateArray().Select(p => (ReadOsds(p)[0], ReadOsds(p)[1])).ToImmutableArray()
            ),
            PgTemp = ReadByPg(root, "pg_temp", ReadOsds),
            PrimaryTemp = ReadByPg(root, "primary_temp", v => new OsdId(v.GetInt32())),
        };
    }

    private static OsdState ReadOsd(JsonElement element) =>
        new()
        {
            Uuid = Guid.Empty,
            New = false,
            Up = element.GetProperty("up").GetBoolean(),
            Weight = element.GetProperty("weight").GetUInt32(),
            PrimaryAffinity = element.GetProperty("primary_affinity").GetUInt32(),
        };

    private static Pool ReadPool(JsonElement pool) =>
        new()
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

    private static ImmutableSortedDictionary<PgId, T> ReadByPg<T>(
        JsonElement root,
        string name,
        Func<JsonElement, T> read
    ) =>
        root.GetProperty(name)
            .EnumerateArray()
            .ToImmutableSortedDictionary(e => ParsePg(e[0].GetString()!), e => read(e[1]));

    public static PgId ParsePg(string value) =>
        PgId.TryParse(value, out PgId id) ? id : throw new FormatException(value);

    private static ImmutableArray<OsdId> ReadOsds(JsonElement value) =>
        [.. value.EnumerateArray().Select(v => new OsdId(v.GetInt32()))];
}
