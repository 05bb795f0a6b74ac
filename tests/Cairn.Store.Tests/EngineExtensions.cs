using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Tests;

/// <summary>Lets tests inspect the catalog and the index of a store.</summary>
internal static class EngineExtensions
{
    /// <summary>Returns the extents of an object's first chunk.</summary>
    public static Extent[] GetFirstExtents(this EngineContext engine, PgId pg, ObjectId id)
    {
        var collection = engine.Catalog.Find(pg)!;
        var onode = engine.Catalog.Find(collection, id)!;
        return engine.Catalog.FindChunk(onode, 0)!.Extents.ToArray();
    }

    /// <summary>Returns the index's records of one kind.</summary>
    public static List<(byte[] Key, byte[] Value)> ListRecords(this EngineContext engine, Catalog.RecordKind kind)
    {
        List<(byte[], byte[])> records = [];
        engine.IndexReader.Scan(new IndexScan([(byte)kind], [(byte)(kind + 1)], (key, value) =>
            {
                records.Add((key.ToArray(), value.ToArray()));
                return true;
            }));
        return records;
    }
}
