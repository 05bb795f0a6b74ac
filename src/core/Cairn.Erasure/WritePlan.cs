namespace Cairn.Erasure;

/// <summary>New content for a range of an object or of a shard.</summary>
/// <param name="Bytes">As long as the range, or empty for zeroes that need no space.</param>
public readonly record struct RangeWrite(ByteRange Range, ReadOnlyMemory<byte> Bytes)
{
    private const int BlockBytes = 4096;

    /// <summary>Returns the parts of the range, in blocks of 4 KiB from its start, that are not all zeroes.</summary>
    public List<ByteRange> FindDataBlocks()
    {
        List<ByteRange> blocks = [];
        int offset = 0;
        while (offset < Bytes.Length)
        {
            int length = Math.Min(BlockBytes, Bytes.Length - offset);
            if (Bytes.Span.Slice(offset, length).ContainsAnyExcept((byte)0))
            {
                ulong from = Range.From + (ulong)offset;
                blocks.Add(new ByteRange(from, from + (ulong)length));
            }

            offset += length;
        }

        return ByteRange.Merge(blocks);
    }
}

/// <summary>A range of one shard.</summary>
public readonly record struct ShardRange(int Shard, ByteRange Range);

/// <summary>
/// Turns changes to an object into changes to its shards. Only the bytes that change are written, and the parity at the
/// same offsets. To compute that parity, it reads either the rest of the stripes, or the old data and the old parity,
/// whichever costs less.
/// </summary>
public sealed class WritePlan
{
    /// <summary>A read costs about as much as transferring this many more bytes.</summary>
    private const int ReadCostBytes = 32 << 10;

    private readonly ReedSolomon _code;
    private readonly ShardLayout _layout;
    private readonly IReadOnlyList<RangeWrite> _writes;
    private readonly ulong _oldSize;

    /// <summary>The changes to each data shard.</summary>
    private readonly ShardChanges[] _shards;

    /// <summary>The shard ranges in which parity is computed.</summary>
    private readonly List<ByteRange> _encodedRanges;

    /// <summary>The shard ranges in which parity becomes zero, because no data shard has data there any more.</summary>
    private readonly List<ByteRange> _zeroedParityRanges;

    private readonly ParityMethod _parityMethod;

    /// <summary>
    /// Works out which ranges of the shards change, and chooses the cheaper way to compute their parity. A stripe is
    /// the bytes at the same offsets of all shards, and its parity depends on all of its data.
    /// </summary>
    /// <param name="oldSize">The object's size before the changes. It reads as zeroes beyond that.</param>
    /// <param name="writes">
    /// The changes, in order. They may overlap. A truncation is a write of zeroes up to the old size.
    /// </param>
    /// <param name="isAvailable">Whether a shard can be read without decoding it.</param>
    public WritePlan(
        ReedSolomon code,
        ShardLayout layout,
        ulong oldSize,
        IReadOnlyList<RangeWrite> writes,
        Func<int, bool> isAvailable
    )
    {
        _code = code;
        _layout = layout;
        _oldSize = oldSize;
        _writes = writes;
        _shards = [.. Enumerable.Range(0, code.DataShards).Select(FindChanges)];

        // Parity changes at every offset at which any data shard changes.
        List<ByteRange> changed = ByteRange.Merge(_shards.SelectMany(static shard => shard.Changed));

        // The rest of the stripes is the old data that the other data shards keep at those offsets.
        List<ShardRange> restOfStripes = FindRestOfStripes(changed);

        // Where any data shard has new or kept data, parity must be computed. Elsewhere it becomes zero.
        _encodedRanges = FindRangesWithData(_shards, restOfStripes);
        _zeroedParityRanges = [.. changed.SelectMany(range => range.Except(_encodedRanges))];

        // Parity is either encoded from whole stripes, or updated from the old parity and the old and new data.
        ParityChoice cheapest = ChooseParityMethod(_encodedRanges, restOfStripes, isAvailable);
        _parityMethod = cheapest.Method;
        Reads = cheapest.Reads;
    }

    /// <summary>Returns the way to compute parity whose reads cost less, together with those reads.</summary>
    private ParityChoice ChooseParityMethod(
        List<ByteRange> encodedRanges,
        List<ShardRange> restOfStripes,
        Func<int, bool> isAvailable
    )
    {
        var encode = new ParityChoice(ParityMethod.EncodeStripes, restOfStripes);
        if (encode.Reads.Count == 0)
        {
            return encode;
        }

        var update = new ParityChoice(ParityMethod.UpdateOldParity, FindOldDataAndParity(encodedRanges));
        bool isUpdateCheaper = GetCost(update.Reads, isAvailable) < GetCost(encode.Reads, isAvailable);
        return isUpdateCheaper ? update : encode;
    }

    /// <summary>Returns the ranges in which any data shard gets new data or keeps old data.</summary>
    private static List<ByteRange> FindRangesWithData(ShardChanges[] shards, List<ShardRange> restOfStripes)
    {
        IEnumerable<ByteRange> newData = shards.SelectMany(static shard => shard.Written);
        IEnumerable<ByteRange> keptData = restOfStripes.Select(static kept => kept.Range);
        return ByteRange.Merge(newData.Concat(keptData));
    }

    /// <summary>The old content that <see cref="Encode"/> needs. Whole stripes and new objects need none.</summary>
    public IReadOnlyList<ShardRange> Reads { get; }

    /// <summary>
    /// About how much memory reading and encoding take. It can far exceed the new data, above all if ranges are zeroed.
    /// </summary>
    public long BufferBytes
    {
        get
        {
            long readBytes = Reads.Sum(static read => (long)read.Range.Length);
            long encodedBytes = _encodedRanges.Sum(static range => (long)range.Length);

            // A parity update holds both the old and the new content.
            int buffersPerShard = _parityMethod == ParityMethod.UpdateOldParity ? 2 : 1;
            return readBytes + (encodedBytes * _code.Shards * buffersPerShard);
        }
    }

    /// <summary>Computes the changes to all shards.</summary>
    /// <param name="old">The content of each of <see cref="Reads"/>.</param>
    /// <param name="allocate">
    /// Provides a buffer of the given length, with any content. The default is a new array.
    /// </param>
    /// <returns>For each of the k + m shards, its changes, which do not overlap.</returns>
    public List<RangeWrite>[] Encode(IReadOnlyList<ReadOnlyMemory<byte>> old, Func<int, Memory<byte>>? allocate = null)
    {
        allocate ??= static length => new byte[length];
        var writesByShard = new List<RangeWrite>[_code.Shards];
        for (int shard = 0; shard < _code.Shards; shard++)
        {
            writesByShard[shard] = [.. GetZeroedRanges(shard).Select(CreateHole)];
        }

        foreach (ByteRange range in _encodedRanges)
        {
            EncodeRange(range, old, allocate, writesByShard);
        }

        return writesByShard;
    }

    /// <summary>
    /// Computes the new data and parity in one range of the shards, and adds the writes for them.
    /// <paramref name="readResults"/> holds the content of each of <see cref="Reads"/>.
    /// </summary>
    private void EncodeRange(
        ByteRange range,
        IReadOnlyList<ReadOnlyMemory<byte>> readResults,
        Func<int, Memory<byte>> allocate,
        List<RangeWrite>[] writesByShard
    )
    {
        // An update adjusts the old parity by the change in the data, so it needs only the shards that change. Encoding
        // starts from scratch and needs all of them. newData[i] belongs to the shard dataShards[i].
        bool isUpdate = _parityMethod == ParityMethod.UpdateOldParity;
        int[] dataShards = [.. isUpdate ? GetChangedShards(range) : Enumerable.Range(0, _code.DataShards)];
        ReadOnlyMemory<byte>[] newData = BuildNewData(dataShards, range, readResults, allocate);

        Memory<byte>[] newParity = AllocateParity(range.Length, allocate);
        if (isUpdate)
        {
            // The inputs are the old data, the new data and the old parity.
            CodingMatrix updater = _code.GetParityUpdater(dataShards);
            ReadOnlyMemory<byte>[] inputs = LoadUpdaterInputs(dataShards, newData, range, readResults, allocate);
            updater.Apply(inputs, newParity);
        }
        else
        {
            _code.Encoder.Apply(newData, newParity);
        }

        for (int i = 0; i < dataShards.Length; i++)
        {
            int shard = dataShards[i];
            AddDataWrites(writesByShard[shard], shard, new RangeWrite(range, newData[i]));
        }

        for (int i = 0; i < newParity.Length; i++)
        {
            AddParityWrites(writesByShard[_code.DataShards + i], new RangeWrite(range, newParity[i]));
        }
    }

    /// <summary>Returns one buffer, with any content, for each parity shard.</summary>
    private Memory<byte>[] AllocateParity(int length, Func<int, Memory<byte>> allocate)
    {
        var parity = new Memory<byte>[_code.ParityShards];
        for (int i = 0; i < parity.Length; i++)
        {
            parity[i] = allocate(length);
        }

        return parity;
    }

    /// <summary>Returns the content that each of the data shards has in a range after the writes.</summary>
    private ReadOnlyMemory<byte>[] BuildNewData(
        int[] dataShards,
        ByteRange range,
        IReadOnlyList<ReadOnlyMemory<byte>> readResults,
        Func<int, Memory<byte>> allocate
    )
    {
        var newData = new ReadOnlyMemory<byte>[dataShards.Length];
        for (int i = 0; i < dataShards.Length; i++)
        {
            Memory<byte> bytes = LoadOldContent(dataShards[i], range, readResults, allocate);
            ApplyWrites(dataShards[i], range, bytes);
            newData[i] = bytes;
        }

        return newData;
    }

    /// <summary>Returns the inputs of a parity update: the old data, the new data and the old parity.</summary>
    private ReadOnlyMemory<byte>[] LoadUpdaterInputs(
        int[] dataShards,
        ReadOnlyMemory<byte>[] newData,
        ByteRange range,
        IReadOnlyList<ReadOnlyMemory<byte>> readResults,
        Func<int, Memory<byte>> allocate
    )
    {
        ReadOnlyMemory<byte> LoadOld(int shard) => LoadOldContent(shard, range, readResults, allocate);

        return [.. dataShards.Select(LoadOld), .. newData, .. GetParityShards().Select(LoadOld)];
    }

    /// <summary>Adds the parts of a data shard's new content that the changes to the object have written.</summary>
    private void AddDataWrites(List<RangeWrite> writes, int shard, RangeWrite content)
    {
        foreach (ByteRange written in _shards[shard].Written)
        {
            ByteRange part = content.Range.Intersect(written);
            if (!part.IsEmpty)
            {
                writes.Add(Slice(content, part));
            }
        }
    }

    private void AddParityWrites(List<RangeWrite> writes, RangeWrite parity)
    {
        bool zeroesAnyRange = _writes.Any(static write => write.Bytes.IsEmpty);
        if (!zeroesAnyRange)
        {
            writes.Add(parity);
            return;
        }

        // Parity is also computed where all data is holes. Zeroing such a range must not allocate space for it, so the
        // blocks of zeroes are written as holes.
        List<ByteRange> dataBlocks = parity.FindDataBlocks();
        foreach (ByteRange blocks in dataBlocks)
        {
            writes.Add(Slice(parity, blocks));
        }

        writes.AddRange(parity.Range.Except(dataBlocks).Select(CreateHole));
    }

    private static RangeWrite Slice(RangeWrite write, ByteRange part)
    {
        int start = (int)(part.From - write.Range.From);
        return new RangeWrite(part, write.Bytes.Slice(start, part.Length));
    }

    private static RangeWrite CreateHole(ByteRange range) => new(range, Bytes: default);

    private IEnumerable<ByteRange> GetZeroedRanges(int shard)
    {
        if (shard >= _code.DataShards)
        {
            return _zeroedParityRanges;
        }

        return _shards[shard].GetZeroed();
    }

    /// <summary>
    /// Finds the ranges of a data shard that the writes to the object change, and the parts of those that end up with
    /// data rather than zeroes.
    /// </summary>
    private ShardChanges FindChanges(int shard)
    {
        List<ByteRange> written = FindWrittenRanges(shard);

        // Beyond the old size, a shard already reads as zeroes, so only new data changes it there.
        IEnumerable<ByteRange> overwritten = _writes.Select(w => ClipToOldSize(shard, _layout.ToShard(shard, w.Range)));
        List<ByteRange> changed = ByteRange.Merge(overwritten.Concat(written));
        return new ShardChanges(changed, written);
    }

    /// <summary>
    /// Returns, in order, the ranges of a data shard that hold newly supplied bytes after all writes. Zeroed ranges are
    /// left out, because they have no bytes to store or to encode.
    /// </summary>
    private List<ByteRange> FindWrittenRanges(int shard)
    {
        List<ByteRange> written = [];
        foreach (RangeWrite write in _writes)
        {
            ByteRange range = _layout.ToShard(shard, write.Range);
            if (range.IsEmpty)
            {
                continue;
            }

            bool writesZeroes = write.Bytes.IsEmpty;
            if (writesZeroes)
            {
                // Zeroing a range cancels the earlier writes to it.
                written = [.. written.SelectMany(earlier => earlier.Except([range]))];
            }
            else
            {
                written = ByteRange.Merge(written.Append(range));
            }
        }

        return written;
    }

    /// <summary>
    /// Returns the reads that encoding whole stripes needs: the old data that stays in the ranges where any shard
    /// changes.
    /// </summary>
    private List<ShardRange> FindRestOfStripes(List<ByteRange> changed)
    {
        List<ShardRange> reads = [];
        foreach (ByteRange range in changed)
        {
            for (int shard = 0; shard < _code.DataShards; shard++)
            {
                ByteRange oldData = ClipToOldSize(shard, range);
                foreach (ByteRange kept in oldData.Except(_shards[shard].Changed))
                {
                    reads.Add(new ShardRange(shard, kept));
                }
            }
        }

        return reads;
    }

    /// <summary>
    /// Returns the reads that a parity update needs: the old content of the changed data shards and of all parity
    /// shards.
    /// </summary>
    private List<ShardRange> FindOldDataAndParity(List<ByteRange> encodedRanges)
    {
        List<ShardRange> reads = [];
        foreach (ByteRange range in encodedRanges)
        {
            foreach (int shard in GetChangedShards(range).Concat(GetParityShards()))
            {
                ByteRange oldContent = ClipToOldSize(shard, range);
                if (!oldContent.IsEmpty)
                {
                    reads.Add(new ShardRange(shard, oldContent));
                }
            }
        }

        return reads;
    }

    /// <summary>Estimates the cost of reads, in bytes. An unavailable shard must be decoded from k others.</summary>
    private long GetCost(List<ShardRange> reads, Func<int, bool> isAvailable)
    {
        long total = 0;
        foreach (ShardRange read in reads)
        {
            long costPerShard = ReadCostBytes + read.Range.Length;
            int shardsToRead = isAvailable(read.Shard) ? 1 : _code.DataShards;
            total += costPerShard * shardsToRead;
        }

        return total;
    }

    /// <summary>Returns the part of a range in which a shard had data.</summary>
    private ByteRange ClipToOldSize(int shard, ByteRange range) =>
        range.Intersect(new ByteRange(0, _layout.GetShardBytes(shard, _oldSize)));

    private IEnumerable<int> GetChangedShards(ByteRange range) =>
        Enumerable.Range(0, _code.DataShards).Where(shard => _shards[shard].Overlaps(range));

    private IEnumerable<int> GetParityShards() => Enumerable.Range(_code.DataShards, _code.ParityShards);

    /// <summary>
    /// Returns a new buffer for a range of a shard. It has the old content that has been read, and zeroes wherever
    /// else no write will go. <paramref name="readResults"/> holds the content of each of <see cref="Reads"/>.
    /// </summary>
    private Memory<byte> LoadOldContent(
        int shard,
        ByteRange range,
        IReadOnlyList<ReadOnlyMemory<byte>> readResults,
        Func<int, Memory<byte>> allocate
    )
    {
        Memory<byte> bytes = allocate(range.Length);

        // The buffer is uninitialized, and old content that was not read counts as zeroes. Those zeroes matter to a
        // parity update, which uses the old content itself, and wherever the planned writes (Written) leave a gap.
        bool isUpdate = _parityMethod == ParityMethod.UpdateOldParity;
        bool needsClearing = isUpdate || range.Except(_shards[shard].Written).Any();
        if (needsClearing)
        {
            bytes.Span.Clear();
        }

        // A read that overlaps the range lies entirely within it.
        for (int i = 0; i < Reads.Count; i++)
        {
            ShardRange read = Reads[i];
            if (read.Shard == shard && !read.Range.Intersect(range).IsEmpty)
            {
                int start = (int)(read.Range.From - range.From);
                readResults[i].CopyTo(bytes[start..]);
            }
        }

        return bytes;
    }

    /// <summary>Applies the changes to the object, in order, to a buffer that holds a range of a data shard.</summary>
    private void ApplyWrites(int shard, ByteRange range, Memory<byte> bytes)
    {
        foreach (RangeWrite write in _writes)
        {
            ByteRange part = _layout.ToShard(shard, write.Range).Intersect(range);
            Span<byte> target = part.IsEmpty ? [] : bytes.Span.Slice((int)(part.From - range.From), part.Length);
            if (write.Bytes.IsEmpty)
            {
                target.Clear();
            }
            else
            {
                _layout.CopyToShard(shard, part.From, target, write.Range.From, write.Bytes.Span);
            }
        }
    }

    private enum ParityMethod
    {
        /// <summary>Reads the rest of the stripes, and encodes them whole.</summary>
        EncodeStripes,

        /// <summary>Reads the old data and the old parity, and applies the difference to that parity.</summary>
        UpdateOldParity,
    }

    /// <summary>A way to compute parity, and the old content that it needs.</summary>
    private readonly record struct ParityChoice(ParityMethod Method, List<ShardRange> Reads);

    /// <summary>The changes to one data shard.</summary>
    /// <param name="Changed">The ranges that change.</param>
    /// <param name="Written">The parts of those ranges that get data. The other parts become zeroes.</param>
    private readonly record struct ShardChanges(List<ByteRange> Changed, List<ByteRange> Written)
    {
        public IEnumerable<ByteRange> GetZeroed()
        {
            List<ByteRange> written = Written;
            return Changed.SelectMany(changed => changed.Except(written));
        }

        public bool Overlaps(ByteRange range) => Changed.Exists(changed => !changed.Intersect(range).IsEmpty);
    }
}
