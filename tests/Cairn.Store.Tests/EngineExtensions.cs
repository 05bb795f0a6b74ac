using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Tests;

internal static class EngineExtensions
{
    /// <summary>Returns the extents of an object's first chunk.</summary>
    public static Extent[] GetFirstExtents(this EngineContext engine, PgId pg, ObjectId id) =>
        engine.Catalog.FindChunk(engine.Catalog.Find(engine.Catalog.Find(pg)!, id)!, 0)!.Extents.ToArray();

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
