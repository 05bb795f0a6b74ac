using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Transactions;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Deletes what the <see cref="GarbageQueue"/> lists, in small steps. This is not logged in the WAL: a checkpoint has
/// both the queue and what has been deleted, so after a crash the work simply continues from there.
/// </summary>
internal sealed class GarbageCollector(EngineContext engine)
{
    private const int BatchSize = 256;
    private const int ObjectsPerBatch = 32;

    private readonly RecordKey _key = new();

    /// <summary>The remaining steps of a pass over the queue, or null.</summary>
    private IEnumerator<bool>? _steps;

    public bool HasWork => _steps is not null || engine.Catalog.Garbage.HasChanged;

    /// <summary>Lists a part of the queue.</summary>
    public static List<Garbage> List(Action<IndexScan> scan, ref byte[] from, int max)
    {
        List<Garbage> found = [];
        IndexScan queue = new(from, [(byte)RecordKind.Garbage + 1], (key, value) =>
        {
            found.Add(Garbage.Decode(key, value));
            return found.Count < max;
        });
        scan(queue);
        from = queue.From;
        return found;
    }

    /// <returns>False if there was nothing to do.</returns>
    public bool RunStep()
    {
        if (!HasWork)
        {
            return false;
        }

        _steps ??= RunPass().GetEnumerator();
        _steps = _steps.MoveNext() ? _steps : null;
        return true;
    }

    private IEnumerable<bool> RunPass()
    {
        GarbageQueue queue = engine.Catalog.Garbage;
        lock (engine.StoreLock)
        {
            queue.HasChanged = false;
        }

        byte[] from = [(byte)RecordKind.Garbage];
        while (List(engine.IndexReader.Scan, ref from, BatchSize) is [_, ..] batch)
        {
            foreach (Garbage garbage in batch)
            {
                foreach (
                    bool step in garbage.Kind == GarbageKind.Objects
                        ? DeleteObjects(garbage)
                        : DeleteOmapRecords(garbage)
                )
                {
                    yield return step;
                }

                lock (engine.StoreLock)
                {
                    if (engine.IndexReader.Query(garbage, queue.IsCurrent))
                    {
                        queue.Remove(garbage);
                    }
                }
            }
        }
    }

    /// <summary>Deletes the clones first, each by itself, because an object may have a hundred thousand.</summary>
    private IEnumerable<bool> DeleteObjects(Garbage garbage)
    {
        KeyspaceLister lister = new(engine.Catalog, engine.IndexReader.Scan, garbage.Pool, [garbage.Range]);
        foreach (Func<ObjectId?, List<ObjectId>> list in lister.GetCloneAndHeadListings(ObjectsPerBatch))
        {
            for (List<ObjectId> batch = list(null); batch.Count > 0; batch = list(batch[^1]))
            {
                Delete(garbage.ToCollection(), batch);
                yield return true;
            }
        }
    }

    private void Delete(Collection collection, List<ObjectId> batch)
    {
        StoreCatalog catalog = engine.Catalog;
        lock (engine.StoreLock)
        {
            engine.IndexReader.Query(batch, ids =>
                ids.ConvertAll(id => catalog.Find(collection, id) is { } o ? catalog.FindChunk(o, 0) : null)
            );
        }

        foreach (ObjectId id in batch)
        {
            engine.StoreLock.YieldToWaiters();
            lock (engine.StoreLock)
            {
                catalog.RemoveOnode(engine.IndexReader.Query(id, wanted =>
                    {
                        Onode? onode = catalog.Find(collection, wanted);
                        TransactionPrefetcher.PrefetchContent(catalog, onode);
                        return onode;
                    })!);
                catalog.TrimCache();
            }
        }
    }

    /// <summary>Deletes an omap, or the old values in its history that no clone sees.</summary>
    private IEnumerable<bool> DeleteOmapRecords(Garbage garbage)
    {
        List<byte[]> keys = [];
        RecordKind kind = garbage.Kind == GarbageKind.Omap ? RecordKind.Omap : RecordKind.OmapHistory;
        IndexScan scan = _key.Begin(kind)
            .Number(garbage.Id)
            .ToScan(
                (key, _) =>
                {
                    keys.Add(key.ToArray());
                    return keys.Count < BatchSize;
                }
            );
        (string Key, ulong Generation) previous = ("", 0);
        for (; !scan.IsAtEnd; scan.IsDone = false, keys.Clear())
        {
            engine.IndexReader.Scan(scan);
            lock (engine.StoreLock)
            {
                OmapSharing? sharing =
                    kind == RecordKind.Omap
                        ? null
                        : engine.IndexReader.Query(garbage.Id, engine.Catalog.Omap.FindSharing);
                keys.FindAll(key => sharing is null || !IsSeenByClone(sharing, key, ref previous))
                    .ForEach(key => engine.Index.Delete(key));
            }

            yield return true;
        }
    }

    /// <summary>
    /// An old value is seen by the clones that are newer than the key's previous value, up to its own generation.
    /// </summary>
    private static bool IsSeenByClone(OmapSharing sharing, byte[] key, ref (string Key, ulong Generation) previous)
    {
        var fields = new RecordKeyReader(key);
        fields.ReadNumber();
        (string name, ulong generation) = (fields.ReadText(), fields.ReadNumber());
        bool isSeen = sharing.HasCloneIn(name == previous.Key ? previous.Generation : 0, generation);
        previous = (name, generation);
        return isSeen;
    }
}
