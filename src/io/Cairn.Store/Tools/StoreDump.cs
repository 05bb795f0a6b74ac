using System.Globalization;
using System.Text.Json;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Reading;

namespace Cairn.Store.Tools;

/// <summary>Dumps the contents of an offline store as JSON.</summary>
internal static class StoreDump
{
    private const int ObjectsPerPage = 1024;

    /// <summary>Writes an object's attributes, xattrs and omap, and the locations of its data.</summary>
    /// <returns>False if there is no such object.</returns>
    public static bool WriteObject(EngineContext engine, PgId pg, ObjectId id, Utf8JsonWriter json)
    {
        Collection? collection = engine.Catalog.Find(pg);
        if (collection is null)
        {
            return false;
        }

        Onode? onode = engine.Catalog.Find(collection, id);
        if (onode is null)
        {
            return false;
        }

        json.WriteStartObject();
        json.WriteString("pg", pg.ToString());
        json.WriteString("object", id.ToString());
        json.WriteNumber("number", onode.Uid);
        json.WriteNumber("size", onode.Size);
        json.WriteString("version", onode.Version.ToString());
        json.WriteNumber("modified_unix_ms", onode.ModifiedUnixMs);
        WriteXattrs(onode, json);
        WriteOmap(engine, pg, id, json);
        WriteAllExtents(engine, onode, json);
        json.WriteEndObject();
        return true;
    }

    private static void WriteAllExtents(EngineContext engine, Onode onode, Utf8JsonWriter json)
    {
        json.WriteStartArray("extents");
        foreach (uint number in onode.EnumerateChunks())
        {
            Chunk chunk = engine.Catalog.FindChunk(onode, number)!;
            WriteExtents(number, chunk, json);
        }

        json.WriteEndArray();
    }

    /// <summary>Writes a PG's object count, metadata and log, both raw and as the caller decodes them.</summary>
    /// <returns>False if there is no such PG.</returns>
    public static bool WritePg(
        IObjectCatalog catalog,
        PgId pg,
        Utf8JsonWriter json,
        Action<IObjectCatalog, PgId, Utf8JsonWriter> decode
    )
    {
        if (!catalog.CollectionExists(pg))
        {
            return false;
        }

        json.WriteStartObject();
        json.WriteString("pg", pg.ToString());
        json.WriteNumber("stored_objects", CountObjects(catalog, pg));
        decode(catalog, pg, json);

        json.WriteStartObject("meta");
        foreach ((string key, byte[] value) in catalog.ListMeta(pg, "", "\uffff"))
        {
            json.WriteBase64String(key, value);
        }

        json.WriteEndObject();

        json.WriteStartObject("stored_log");
        foreach ((Eversion version, byte[] value) in catalog.ListLog(pg))
        {
            json.WriteBase64String(version.ToString(), value);
        }

        json.WriteEndObject();
        json.WriteEndObject();
        return true;
    }

    public static void WriteTransaction(ulong sequence, PgId pg, StoreTransaction transaction, Utf8JsonWriter json)
    {
        json.WriteStartObject();
        json.WriteNumber("sequence", sequence);
        json.WriteString("pg", pg.ToString());
        json.WriteStartArray("ops");
        foreach (StoreOp op in transaction)
        {
            json.WriteStringValue(Describe(op));
        }

        json.WriteEndArray();
        json.WriteEndObject();
    }

    /// <summary>Describes an operation in one line, with the lengths of its values instead of their bytes.</summary>
    private static string Describe(StoreOp op) =>
        op switch
        {
            WriteData write => $"WriteData {write.Object} {write.Offset}+{write.Data.Length}",
            SetMeta set => $"SetMeta {set.Key} ({set.Value.Length} bytes)",
            SetLog set => $"SetLog {set.Version} ({set.Value.Length} bytes)",
            SetXattr set => $"SetXattr {set.Object} {set.Name} ({set.Value.Length} bytes)",
            SetOmap set => $"SetOmap {set.Object} {set.Key} ({set.Value.Length} bytes)",
            _ => op.ToString(),
        };

    private static void WriteXattrs(Onode onode, Utf8JsonWriter json)
    {
        json.WriteStartObject("xattrs");
        foreach ((string name, byte[] value) in onode.Xattrs)
        {
            json.WriteBase64String(name, value);
        }

        json.WriteEndObject();
    }

    private static void WriteOmap(EngineContext engine, PgId pg, ObjectId id, Utf8JsonWriter json)
    {
        json.WriteStartObject("omap");
        var view = new StoreView(engine);
        var allKeys = new OmapRange("", null);
        foreach ((string key, byte[] value) in view.ListOmap(pg, id, allKeys, int.MaxValue))
        {
            json.WriteBase64String(FormatOmapKey(key), value);
        }

        json.WriteEndObject();
    }

    private static string FormatOmapKey(string key)
    {
        if (!OmapKeyEncoding.IsBinary(key))
        {
            return key;
        }

        string hex = Convert.ToHexStringLower(OmapKeyEncoding.GetBytes(key));
        return $"0x{hex}";
    }

    /// <summary>
    /// Writes each extent of a chunk, which is a hole, a write that is still staged in the WAL, or data in a segment.
    /// </summary>
    private static void WriteExtents(uint chunkNumber, Chunk chunk, Utf8JsonWriter json)
    {
        ulong chunkStart = (ulong)chunkNumber * ExtentLayout.ChunkBytes;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            json.WriteStartObject();
            json.WriteNumber("offset", chunkStart + (ulong)extent.Offset);
            json.WriteNumber("length", extent.Length);
            if (extent.IsHole)
            {
                json.WriteBoolean("hole", true);
            }
            else if (extent.IsLost)
            {
                json.WriteBoolean("lost", true);
            }
            else if (extent.IsStaged)
            {
                json.WriteString(
                    "staged",
                    $"transaction {extent.Write.Sequence}, write {extent.Write.WriteIndex}, byte {extent.Position}"
                );
            }
            else
            {
                WriteLocation(extent, json);
            }

            json.WriteEndObject();
        }
    }

    private static void WriteLocation(in Extent extent, Utf8JsonWriter json)
    {
        json.WriteNumber("segment", extent.Slot);
        json.WriteNumber("position", extent.Position);
        json.WriteNumber("skip", extent.Skip);
        json.WriteStartArray("crc32c");
        foreach (uint checksum in extent.Checksums)
        {
            json.WriteStringValue(checksum.ToString("x8", CultureInfo.InvariantCulture));
        }

        json.WriteEndArray();
    }

    private static long CountObjects(IObjectCatalog catalog, PgId pg)
    {
        long count = 0;
        ObjectId? after = null;
        while (true)
        {
            IReadOnlyList<(ObjectId Id, ObjectStat Stat)> page = catalog.ListObjects(pg, after, ObjectsPerPage);
            if (page.Count == 0)
            {
                return count;
            }

            count += page.Count;
            after = page[^1].Id;
        }
    }
}
