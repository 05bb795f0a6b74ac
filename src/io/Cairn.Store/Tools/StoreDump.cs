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
    /// <returns>False if there is no such object.</returns>
    public static bool WriteObject(EngineContext engine, PgId pg, ObjectId id, Utf8JsonWriter json)
    {
        if (engine.Catalog.Find(pg) is not { } collection || engine.Catalog.Find(collection, id) is not { } onode)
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
        json.WriteStartObject("xattrs");
        foreach ((string name, byte[] value) in onode.Xattrs)
        {
            json.WriteBase64String(name, value);
        }

        json.WriteEndObject();
        json.WriteStartObject("omap");
        foreach (
            (string key, byte[] value) in new StoreView(engine).ListOmap(pg, id, new OmapRange("", null), int.MaxValue)
        )
        {
            json.WriteBase64String(
                OmapKeyEncoding.IsBinary(key) ? $"0x{Convert.ToHexStringLower(OmapKeyEncoding.GetBytes(key))}" : key,
                value
            );
        }

        json.WriteEndObject();
        json.WriteStartArray("extents");
        foreach (uint number in onode.EnumerateChunks())
        {
            WriteExtents(number, engine.Catalog.FindChunk(onode, number)!, json);
        }

        json.WriteEndArray();
        json.WriteEndObject();
        return true;
    }

    /// <summary>Writes a PG's object count, metadata and log, both raw and as the caller decodes them.</summary>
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
            json.WriteStringValue(
                op switch
                {
                    WriteData write => $"WriteData {write.Object} {write.Offset}+{write.Data.Length}",
                    SetMeta set => $"SetMeta {set.Key} ({set.Value.Length} bytes)",
                    SetLog set => $"SetLog {set.Version} ({set.Value.Length} bytes)",
                    SetXattr set => $"SetXattr {set.Object} {set.Name} ({set.Value.Length} bytes)",
                    SetOmap set => $"SetOmap {set.Object} {set.Key} ({set.Value.Length} bytes)",
                    _ => op.ToString(),
                }
            );
        }

        json.WriteEndArray();
        json.WriteEndObject();
    }

    private static void WriteExtents(uint chunk, Chunk extents, Utf8JsonWriter json)
    {
        foreach (ref readonly Extent extent in extents.Extents)
        {
            json.WriteStartObject();
            json.WriteNumber("offset", ((ulong)chunk * ExtentLayout.ChunkBytes) + (ulong)extent.Offset);
            json.WriteNumber("length", extent.Length);
            if (extent.IsHole)
            {
                json.WriteBoolean("hole", true);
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
                json.WriteNumber("segment", extent.Slot);
                json.WriteNumber("position", extent.Position);
                json.WriteNumber("skip", extent.Skip);
                json.WriteStartArray("crc32c");
                foreach (uint sum in extent.Checksums)
                {
                    json.WriteStringValue(sum.ToString("x8", System.Globalization.CultureInfo.InvariantCulture));
                }

                json.WriteEndArray();
            }

            json.WriteEndObject();
        }
    }

    private static long CountObjects(IObjectCatalog catalog, PgId pg)
    {
        long count = 0;
        ObjectId? after = null;
        while (catalog.ListObjects(pg, after, 1024) is { Count: > 0 } page)
        {
            count += page.Count;
            after = page[^1].Id;
        }

        return count;
    }
}
