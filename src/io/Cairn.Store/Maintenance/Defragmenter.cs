using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Rewrites the parts of objects that small overwrites have scattered, so that they can be read sequentially again. It
/// cycles through the chunks while the disk is idle, for as long as <see cref="StoreCatalog.DefragmentationCredit"/>
/// lasts.
/// </summary>
internal sealed class Defragmenter(EngineContext engine, ExtentMover mover)
{
    /// <summary>The number of consecutive chunks that are rewritten together: 1 MiB.</summary>
    private const int GroupChunks = 8;

    /// <summary>A group is rewritten if that saves this many seeks.</summary>
    private const int MinSeeks = 6;

    private const int GroupBytes = GroupChunks * ExtentLayout.ChunkBytes;
    private const int MinCredit = GroupBytes;
    private const int ChunksPerStep = 256;

    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly RecordKey _key = new();
    private byte[] _data = [];

    /// <summary>The next chunk to examine. The first pass after a restart begins at the first chunk again.</summary>
    private ChunkId _nextChunk;

    /// <summary>The last transaction before the current pass began.</summary>
    private ulong? _sequenceAtStartOfPass;

    public bool HasWork => engine.Catalog.DefragmentationCredit >= MinCredit;

    /// <summary>
    /// Does one step of defragmentation, and pays for it from the credit, a budget that small overwrites earn.
    /// </summary>
    /// <returns>False if there is too little credit, or no free space for the rewritten data.</returns>
    public bool RunStep()
    {
        // HasWork means only that enough credit is left, so it may become false during the step.
        if (!HasWork)
        {
            return false;
        }

        bool hasSpace = TryRewriteNextGroupAndCharge();
        if (!hasSpace)
        {
            return false;
        }

        // The mover buffers the rewritten data. If the credit is now used up, no later step will flush it.
        if (!HasWork)
        {
            return mover.Flush();
        }

        return true;
    }

    /// <summary>
    /// Examines the next chunks, and rewrites at most one group of them that is scattered on the disk. The bytes that
    /// this reads are subtracted from the credit.
    /// </summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool TryRewriteNextGroupAndCharge()
    {
        RecordStartOfPass();
        SearchResult search = AdvanceToScatteredGroup();
        if (search.ScatteredGroup is null)
        {
            // Nothing needs rewriting, but the mover may still have buffered data to write.
            bool hasSpace = mover.Flush();
            ChargeCredit(search.BytesRead, search.IsEndOfPass);
            return hasSpace;
        }

        RewriteResult rewrite = Rewrite(search.ScatteredGroup.Value);
        ChargeCredit(search.BytesRead + rewrite.BytesRead, search.IsEndOfPass);
        return rewrite.HasSpace;
    }

    /// <summary>
    /// If a pass over all chunks starts now, remembers the last transaction. That shows at the end of the pass whether
    /// anything has been written during it.
    /// </summary>
    private void RecordStartOfPass()
    {
        bool isStartOfPass = _nextChunk == default;
        if (isStartOfPass)
        {
            _sequenceAtStartOfPass = engine.Sequence;
        }
    }

    /// <summary>Subtracts the cost of a step, in bytes, from the credit.</summary>
    private void ChargeCredit(long cost, bool isEndOfPass)
    {
        lock (engine.StoreLock)
        {
            // Once a whole pass has seen no write, nothing is left to do.
            if (isEndOfPass && _sequenceAtStartOfPass == engine.Sequence)
            {
                engine.Catalog.DefragmentationCredit = 0;
                return;
            }

            // Credit must not pile up in a store that is rarely idle.
            long credit = Math.Min(engine.Catalog.DefragmentationCredit, 2 * engine.Catalog.DataBytes);
            engine.Catalog.DefragmentationCredit = Math.Max(0, credit - cost);
        }
    }

    /// <summary>Examines the next chunks, and advances <see cref="_nextChunk"/> past them.</summary>
    private SearchResult AdvanceToScatteredGroup()
    {
        GroupSearch search = new(engine.Catalog, _nextChunk);
        byte[] firstKey = _key.Chunk(_nextChunk).ToArray();
        byte[] keyAfterAllChunks = [(byte)RecordKind.Chunk + 1];
        IndexScan scan = new(firstKey, keyAfterAllChunks, search.Visit);
        engine.IndexReader.Scan(scan);

        _nextChunk = GetNextStart(search, scan.IsAtEnd);
        ChunkId? scatteredGroup = search.IsScattered ? search.Group : null;
        return new SearchResult(scatteredGroup, search.BytesRead, IsEndOfPass: scan.IsAtEnd);
    }

    private static ChunkId GetNextStart(GroupSearch search, bool isEndOfPass)
    {
        if (isEndOfPass)
        {
            // The next pass starts with the first chunk again.
            return default;
        }

        if (search.IsScattered)
        {
            // This group is rewritten now, so the next step starts after it.
            return search.Group with { Number = search.Group.Number + GroupChunks };
        }

        // The search has seen enough chunks for one step, and has stopped before examining this group.
        return search.Group;
    }

    /// <summary>Reads the stored data of a group of chunks, and writes it again in the order of the object.</summary>
    /// <param name="firstChunk">The first chunk of the group.</param>
    private RewriteResult Rewrite(ChunkId firstChunk)
    {
        // Pinning keeps the old locations from being reused until the move is complete. The call also fills
        // adjacentRuns with the sequences of adjacent data ranges (extents).
        List<ExtentRun> adjacentRuns = [];
        List<ExtentRead> reads = PinExtents(firstChunk, adjacentRuns);
        int bytesRead = 0;
        try
        {
            // ReadGroup puts the data into the _data buffer, from which TryWriteRuns takes it.
            bytesRead = ReadGroup(firstChunk, reads);
            bool hasSpace = TryWriteRuns(adjacentRuns);
            return new RewriteResult(bytesRead, hasSpace);
        }
        catch (ObjectCorruptException)
        {
            // The corrupt data is left in place for a scrub to find. Space was not the problem, so the work continues.
            return new RewriteResult(bytesRead, HasSpace: true);
        }
        finally
        {
            UnpinExtents(reads);
        }
    }

    /// <summary>Reads the extents of a group into <see cref="_data"/>, which is allocated on first use.</summary>
    /// <returns>The number of bytes read.</returns>
    private int ReadGroup(ChunkId firstChunk, List<ExtentRead> reads)
    {
        if (_data.Length == 0)
        {
            _data = new byte[GroupBytes];
        }

        _disk.Read(reads, _data, $"{firstChunk}");
        return reads.Sum(static read => read.Extent.Length);
    }

    /// <summary>
    /// Writes each run from <see cref="_data"/> as one extent. The sources must stay pinned until this returns, or a
    /// reused slot could make other data look like them.
    /// </summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool TryWriteRuns(List<ExtentRun> runs)
    {
        foreach (ExtentRun run in runs)
        {
            ReadOnlySpan<byte> data = _data.AsSpan(run.GroupOffset, run.Length);
            if (!mover.TryAdd(run.Chunk, [.. run.Extents], data))
            {
                return false;
            }
        }

        return mover.Flush();
    }

    /// <summary>Finds the extents of a group that are on disk, and pins the segment of each.</summary>
    /// <param name="first">The first chunk of the group.</param>
    /// <param name="runs">Receives the runs of adjacent extents.</param>
    /// <returns>One read for each extent. The caller unpins their segments.</returns>
    private List<ExtentRead> PinExtents(ChunkId first, List<ExtentRun> runs)
    {
        ChunkId[] ids = GetChunksOfGroup(first);
        List<ExtentRead> pieces = [];
        lock (engine.StoreLock)
        {
            foreach (Chunk chunk in LoadExistingChunks(ids))
            {
                int chunkOffset = (int)(chunk.Id.Number - first.Number) * ExtentLayout.ChunkBytes;
                PinChunk(chunk, chunkOffset, runs, pieces);
            }

            engine.Catalog.TrimCache();
        }

        return pieces;
    }

    /// <summary>Looks up chunks. The caller holds the lock, which is released while the disk is read.</summary>
    private IEnumerable<Chunk> LoadExistingChunks(ChunkId[] ids)
    {
        Chunk?[] chunks = engine.IndexReader.Query(ids, all => Array.ConvertAll(all, engine.Catalog.FindChunk));
        return chunks.OfType<Chunk>();
    }

    private static ChunkId[] GetChunksOfGroup(ChunkId first)
    {
        var ids = new ChunkId[GroupChunks];
        for (int i = 0; i < GroupChunks; i++)
        {
            ids[i] = first with { Number = first.Number + (uint)i };
        }

        return ids;
    }

    /// <summary>
    /// Prepares to move those of a chunk's data ranges (extents) that are on disk. It adds a read for each to
    /// <paramref name="pieces"/>, and groups adjacent ones in <paramref name="runs"/>. The caller holds the store's
    /// lock.
    /// </summary>
    private void PinChunk(Chunk chunk, int chunkOffset, List<ExtentRun> runs, List<ExtentRead> pieces)
    {
        foreach (Extent extent in chunk.Extents)
        {
            // A segment with pending appends may not have the data on disk yet.
            bool isOnDisk = extent.IsStored && engine.Segments[extent.Slot].Pending.Count == 0;
            if (!isOnDisk)
            {
                continue;
            }

            // Several consecutive chunks are rewritten as a group, and this offset is relative to the first of them.
            int groupOffset = chunkOffset + extent.Offset;
            AddToRuns(runs, chunk.Id, extent, groupOffset);

            // The pin keeps the segment from being reused while the extent is read and moved.
            Segment segment = engine.Segments[extent.Slot];
            IBlockFile file = engine.Segments.GetFile(extent.Slot);
            pieces.Add(new ExtentRead(segment, file, extent, groupOffset));
            segment.Pins++;
        }
    }

    /// <summary>Adds an extent to the last run if it directly follows it in the same chunk, or starts a run.</summary>
    private static void AddToRuns(List<ExtentRun> runs, ChunkId chunk, Extent extent, int groupOffset)
    {
        bool continuesLastRun = runs.Count > 0 && runs[^1].Chunk == chunk && runs[^1].End == extent.Offset;
        if (!continuesLastRun)
        {
            runs.Add(new ExtentRun(chunk, Extents: [], groupOffset));
        }

        runs[^1].Extents.Add(extent);
    }

    private void UnpinExtents(List<ExtentRead> pieces)
    {
        lock (engine.StoreLock)
        {
            foreach (ExtentRead piece in pieces)
            {
                piece.Segment.Pins--;
            }
        }
    }

    /// <param name="ScatteredGroup">The first chunk of a group that is worth rewriting, if one was found.</param>
    private readonly record struct SearchResult(ChunkId? ScatteredGroup, long BytesRead, bool IsEndOfPass);

    /// <param name="HasSpace">False if there was no space for the data.</param>
    private readonly record struct RewriteResult(int BytesRead, bool HasSpace);

    /// <summary>Extents that are adjacent in a chunk, and the offset of the first one in the group.</summary>
    private readonly record struct ExtentRun(ChunkId Chunk, List<Extent> Extents, int GroupOffset)
    {
        public int End => Extents[^1].End;

        public int Length => End - Extents[0].Offset;
    }

    /// <summary>The end of a stored extent, in the object and on the disk.</summary>
    private readonly record struct ExtentEnd(long ObjectOffset, int Slot, int Position)
    {
        public static ExtentEnd None => new(ObjectOffset: -1, Slot: 0, Position: 0);
    }

    /// <summary>
    /// Visits chunk records in order, and counts the seeks that reading each group would take. It stops at the first
    /// scattered group, or at the start of a group once it has seen enough chunks for one step.
    /// </summary>
    private sealed class GroupSearch(StoreCatalog catalog, ChunkId start)
    {
        private int _chunksVisited;
        private int _seeks;
        private ExtentEnd _previousEnd = ExtentEnd.None;

        /// <summary>The first chunk of the current group.</summary>
        public ChunkId Group { get; private set; } = start;

        /// <summary>Whether the current group is worth rewriting.</summary>
        public bool IsScattered => _seeks >= MinSeeks;

        public long BytesRead { get; private set; }

        /// <summary>
        /// Visits the record of one chunk, in a search for a group of consecutive chunks that is scattered on the disk.
        /// </summary>
        /// <returns>False to stop, because the current group is scattered or enough chunks have been seen.</returns>
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            ChunkId id = ReadChunkId(key);
            ChunkId group = GetFirstChunkOfGroup(id);
            if (group != Group)
            {
                StartGroup(group);

                // The limit never interrupts a group. The next search resumes at the one that was just started.
                if (_chunksVisited >= ChunksPerStep)
                {
                    return false;
                }
            }

            AddChunkToGroup(id, key, value);
            return !IsScattered;
        }

        private static ChunkId GetFirstChunkOfGroup(ChunkId id) =>
            id with
            {
                Number = id.Number / GroupChunks * GroupChunks,
            };

        private static ChunkId ReadChunkId(ReadOnlySpan<byte> key)
        {
            var fields = new RecordKeyReader(key);
            ulong uid = fields.ReadNumber();
            uint number = (uint)fields.ReadNumber();
            return new ChunkId(uid, number);
        }

        private void StartGroup(ChunkId firstChunk)
        {
            Group = firstChunk;
            _seeks = 0;
            _previousEnd = ExtentEnd.None;
        }

        private void AddChunkToGroup(ChunkId id, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            _chunksVisited++;
            BytesRead += key.Length + value.Length;

            // A cached chunk may be newer than its record.
            Chunk chunk = catalog.FindCached(id) ?? ChunkCodec.Decode(id, value);
            CountSeeks(chunk);
        }

        /// <summary>Counts the extents that continue the previous one in the object, but not on the disk.</summary>
        private void CountSeeks(Chunk chunk)
        {
            long chunkStart = (long)chunk.Id.Number * ExtentLayout.ChunkBytes;
            foreach (ref readonly Extent extent in chunk.Extents)
            {
                if (!extent.IsStored)
                {
                    continue;
                }

                // The extent's data starts at Position + Skip in the data file that Slot identifies. A gap of less than
                // one unit is not a seek. The previous extent may be from an earlier call.
                int position = extent.Position + extent.Skip;
                int gapOnDisk = position - _previousEnd.Position;
                bool continuesOnDisk =
                    extent.Slot == _previousEnd.Slot && gapOnDisk is >= 0 and < ExtentLayout.UnitBytes;
                bool continuesInObject = chunkStart + extent.Offset == _previousEnd.ObjectOffset;
                if (continuesInObject && !continuesOnDisk)
                {
                    _seeks++;
                }

                _previousEnd = new ExtentEnd(chunkStart + extent.End, extent.Slot, position + extent.Length);
            }
        }
    }
}
