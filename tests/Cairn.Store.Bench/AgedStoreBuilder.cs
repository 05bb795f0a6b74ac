using System.Buffers;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Maintenance;
using Cairn.Store.Segments;

namespace Cairn.Store.Bench;

/// <summary>
/// Turns the store of a stopped OSD, which has one empty pool, into one that took years to write. It must be on a
/// sparse device: all data is zeroes, so only the index takes space. The store is valid, with a separate place and a
/// checksum for each block.
/// </summary>
internal sealed class AgedStoreBuilder : IDisposable
{
    public const int ObjectBytes = 4 << 20;
    private const int BlockBytes = ExtentLayout.UnitBytes;

    private readonly EngineContext _engine;
    private readonly IndexRunCompactor _compactor;
    private readonly Collection[] _pgs;
    private readonly RecordKey _key = new();
    private readonly ArrayBufferWriter<byte> _value = new();

    public AgedStoreBuilder(string directory)
    {
        _engine = StoreLoader.Load(
            BlockStorageFactory.Open(directory),
            new StoreOptions().WithMemoryTarget(2L << 30),
            destage: true
        );
        _compactor = new IndexRunCompactor(_engine);
        _pgs = [.. _engine.Catalog.Collections.All.Where(static c => c.Pg.Pool > 0)];

        // The objects are written directly into the index, so the store must count them when it is opened.
        foreach (Collection pg in _pgs)
        {
            _engine.Catalog.Usage.Discard(pg);
        }
    }

    public static string GetOmapKey(long number) => $"photos/2026/{number:x16}/img-{number:d11}.jpg";

    /// <summary>
    /// Returns the figures by which a built store is compared with one that has really been overwritten.
    /// </summary>
    public object Describe()
    {
        long chunks = 0;
        long extents = 0;
        long bytes = 0;
        _engine.Index.ScanBlocking(
            _key.Begin(RecordKind.Chunk)
                .ToScan(
                    (key, value) =>
                    {
                        chunks++;
                        extents += ChunkCodec.Decode(default, value).Extents.Length;
                        bytes += value.Length;
                        return chunks < 100_000;
                    }
                )
        );
        long[] live = [.. _engine.Segments.All.Select(static s => s.LiveBytes).Where(static b => b > 0).Order()];
        return new
        {
            extents_per_mib = Math.Round(extents * 8.0 / chunks),
            bytes_per_extent = Math.Round((double)bytes / extents, 1),
            live_quartiles = Enumerable
                .Range(1, 3)
                .Select(q => Math.Round((double)live[live.Length * q / 4] / _engine.Segments.SegmentBytes, 2)),
        };
    }

    /// <summary>
    /// Adds the objects o.0, o.1 and so on, each of which has been overwritten at random in 4 KiB blocks. As many
    /// segments are free as when the cleaner starts. With uniform overwrites and greedy cleaning, the live fraction of
    /// the others decays exponentially with age.
    /// </summary>
    /// <returns>The number of objects.</returns>
    public long AddVolumes(double fullness)
    {
        SegmentTable segments = _engine.Segments;
        int first = Math.Max(segments.All.Count, segments.FreeSlotsAtStartOfCleaning);
        int count = segments.PlannedSlots - first;
        long objects = (long)(_engine.Space.TotalBytes * fullness / ObjectBytes);
        AllocateSegments(first, count);
        Func<(int Age, int Position)> place = CreatePlacement(
            count,
            (double)objects * ObjectBytes / count / segments.SegmentBytes
        );
        uint checksum = Crc32C.Compute(new byte[BlockBytes]);
        SegmentOwnerBatch owners = new(_engine, maxExtents: 64 << 20);
        using IndexRunWriter chunks = _engine.CreateRunWriter();
        for (long i = 0; i < objects; i++)
        {
            Onode onode = CreateObject($"o.{i}");
            onode.Size = ObjectBytes;
            for (uint number = 0; number < ObjectBytes / ExtentLayout.ChunkBytes; number++)
            {
                Chunk chunk = new(new ChunkId(onode.Uid, number));
                chunk.Reserve(ExtentLayout.ChunkBytes / BlockBytes);
                for (int offset = 0; offset < ExtentLayout.ChunkBytes; offset += BlockBytes)
                {
                    (int age, int position) = place();
                    chunk.Append(new Extent(offset, BlockBytes, first + age, position, 0, BlockBytes, checksum));
                }

                onode.AddChunk(number);
                owners.Add(chunk);
                _value.ResetWrittenCount();
                chunk.Encode(new ByteWriter(_value));
                chunks.Add(chunk.GetKey(_key), _value.WrittenSpan);
            }

            if (_engine.AreChangesAtLimit)
            {
                Checkpoint();
            }
        }

        owners.Flush();
        Finish(chunks, objects * ObjectBytes);
        return objects;
    }

    /// <summary>Adds empty objects.</summary>
    public long AddObjects(long count)
    {
        for (long i = 0; i < count; i++)
        {
            CreateObject($"o.{i}");
            if (_engine.AreChangesAtLimit)
            {
                Checkpoint();
            }
        }

        Checkpoint();
        return count;
    }

    /// <summary>Adds the object o.0, with an omap like the index of a bucket.</summary>
    public long AddOmap(long keys)
    {
        Onode onode = CreateObject("o.0");
        _engine.Catalog.Omap.Set(onode, "", []);
        byte[] value = [1, .. new byte[100]];
        using IndexRunWriter entries = _engine.CreateRunWriter();
        for (long i = 0; i < keys; i++)
        {
            entries.Add(_key.Begin(RecordKind.Omap).Number(onode.OmapId).Text(GetOmapKey(i)), value);
        }

        Finish(entries, dataBytes: 0);
        return keys;
    }

    public void Dispose() => _engine.Dispose();

    /// <summary>Returns a function that picks a free block: the age of its segment, and its position.</summary>
    private Func<(int Age, int Position)> CreatePlacement(int segments, double meanLive)
    {
        // A bisection finds the live fraction of the oldest segment at which the exponential decay has the given mean.
        double oldestLive = 0.5;
        for (double step = 0.25; step > 1e-9; step /= 2)
        {
            double mean = (oldestLive - 1) / Math.Log(oldestLive);
            oldestLive += mean > meanLive ? -step : step;
        }

        int blocks = _engine.Segments.SegmentBytes / BlockBytes;
        int[] taken = new int[segments];
        Random random = new Random(1);
        double scale = segments / Math.Log(oldestLive);
        return () =>
        {
            int age;
            do
            {
                age = Math.Min(segments - 1, (int)(Math.Log(1 - (random.NextDouble() * (1 - oldestLive))) * scale));
            } while (taken[age] == blocks);

            // Multiplying by a prime scatters consecutive blocks over the segment without repeating any.
            int block = (int)(taken[age] * 5003L % blocks);
            taken[age]++;
            return (age, block * BlockBytes);
        };
    }

    private void AllocateSegments(int first, int count)
    {
        // Space that other files have used is not zero, so a temporary file occupies it.
        _engine
            .Storage.Open("index/filler", create: true)
            .Allocate(0, Math.Min(1 << 30, _engine.Superblock.CapacityBytes / 64));
        for (int slot = first; slot < first + count; slot++)
        {
            _engine
                .Storage.Open(SegmentTable.GetFileName(slot), create: true)
                .Allocate(0, _engine.Segments.SegmentBytes);
        }

        _engine.Storage.Delete("index/filler");
    }

    private Onode CreateObject(string name)
    {
        _engine.Catalog.TrimCache();
        ObjectId id = new(_pgs[0].Pg.Pool, "", name);
        Onode onode = _engine.Catalog.CreateOnode(_pgs[id.Hash % _pgs.Length], id);
        onode.Version = new Eversion(new Epoch(1), 1);
        return onode;
    }

    private void Finish(IndexRunWriter bulk, long dataBytes)
    {
        Checkpoint();
        _engine.Index.TryGet(CatalogSummary.Key, out ReadOnlySpan<byte> old);
        CatalogSummary summary = CatalogSummary.Decode(old);
        _value.ResetWrittenCount();
        (summary with { DataBytes = summary.DataBytes + dataBytes }).Encode(new ByteWriter(_value));
        _engine.Index.Put(CatalogSummary.Key, _value.WrittenSpan);
        Checkpoint();
        IndexRun[] oldest = bulk.Finish();
        _engine.UpdateManifest(m => m with { Runs = [.. oldest, .. m.Runs] });
    }

    private void Checkpoint()
    {
        _engine.Catalog.FreezeForCheckpoint();
        _engine.Catalog.FlushFrozenEntries(int.MaxValue);
        _engine.WriteFrozenRun();
        while (_compactor.RunStep()) { }
    }
}
