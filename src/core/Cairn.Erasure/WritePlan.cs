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
        for (int at = 0, length; at < Bytes.Length; at += length)
        {
            length = Math.Min(BlockBytes, Bytes.Length - at);
            if (Bytes.Span.Slice(at, length).ContainsAnyExcept((byte)0))
            {
                blocks.Add(new ByteRange(Range.From + (ulong)at, Range.From + (ulong)(at + length)));
            }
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

    /// <summary>For each data shard, the ranges that change, and those of them that get data.</summary>
    private readonly (List<ByteRange> Changed, List<ByteRange> Written)[] _shards;

    /// <summary>The ranges in which parity is computed, and those in which it becomes zero.</summary>
    private readonly List<ByteRange> _encoded,
        _zeroed;

    private readonly bool _updatesParity;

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
        (_code, _layout, _oldSize, _writes) = (code, layout, oldSize, writes);
        _shards = [.. Enumerable.Range(0, code.DataShards).Select(FindChanges)];
        List<ByteRange> changed = ByteRange.Merge(_shards.SelectMany(static s => s.Changed));
        List<ShardRange> rest =
        [
            .. changed.SelectMany(range =>
                Enumerable
                    .Range(0, code.DataShards)
                    .SelectMany(shard =>
                        Clip(shard, range).Except(_shards[shard].Changed).Select(kept => new ShardRange(shard, kept))
                    )
            ),
        ];
        _encoded = ByteRange.Merge(_shards.SelectMany(static s => s.Written).Concat(rest.Select(static r => r.Range)));
        _zeroed = [.. changed.SelectMany(range => range.Except(_encoded))];

        List<ShardRange> old =
            rest.Count == 0
                ? []
                :
                [
                    .. _encoded
                        .SelectMany(range =>
                            GetChangedShards(range)
                                .Concat(Enumerable.Range(code.DataShards, code.ParityShards))
                                .Select(shard => new ShardRange(shard, Clip(shard, range)))
                        )
                        .Where(static r => !r.Range.IsEmpty),
                ];
        long GetCost(List<ShardRange> reads) =>
            reads.Sum(r => (long)(ReadCostBytes + r.Range.Length) * (isAvailable(r.Shard) ? 1 : code.DataShards));
        _updatesParity = GetCost(old) < GetCost(rest);
        Reads = _updatesParity ? old : rest;
    }

    /// <summary>The old content that <see cref="Encode"/> needs. Whole stripes and new objects need none.</summary>
    public IReadOnlyList<ShardRange> Reads { get; }

    /// <summary>
    /// About how much memory reading and encoding take. It can far exceed the new data, above all if ranges are zeroed.
    /// </summary>
    public long BufferBytes =>
        Reads.Sum(static r => (long)r.Range.Length)
        + (_encoded.Sum(static r => (long)r.Length) * _code.Shards * (_updatesParity ? 2 : 1));

    /// <param name="old">The content of each of <see cref="Reads"/>.</param>
    /// <param name="allocate">
    /// Provides a buffer of the given length, with any content. The default is a new array.
    /// </param>
    /// <returns>For each of the k + m shards, its changes, which do not overlap.</returns>
    public List<RangeWrite>[] Encode(IReadOnlyList<ReadOnlyMemory<byte>> old, Func<int, Memory<byte>>? allocate = null)
    {
        allocate ??= static length => new byte[length];
        List<RangeWrite>[] result =
        [
            .. Enumerable
                .Range(0, _code.Shards)
                .Select(shard => new List<RangeWrite>(
                    (
                        shard < _code.DataShards
                            ? _shards[shard].Changed.SelectMany(r => r.Except(_shards[shard].Written))
                            : _zeroed
                    ).Select(static range => new RangeWrite(range, default))
                )),
        ];
        foreach (ByteRange range in _encoded)
        {
            int[] shards = [.. _updatesParity ? GetChangedShards(range) : Enumerable.Range(0, _code.DataShards)];
            int[] parityShards = [.. Enumerable.Range(_code.DataShards, _code.ParityShards)];
            ReadOnlyMemory<byte> LoadOld(int shard) => Load(shard, range, old, allocate);
            ReadOnlyMemory<byte>[] data =
            [
                .. shards.Select(shard => ApplyWrites(shard, range, Load(shard, range, old, allocate))),
            ];
            Memory<byte>[] parity = [.. parityShards.Select(_ => allocate(range.Length))];
            (_updatesParity ? _code.GetParityUpdater(shards) : _code.Encoder).Apply(
                _updatesParity ? [.. shards.Select(LoadOld), .. data, .. parityShards.Select(LoadOld)] : data,
                parity
            );
            foreach ((int shard, ReadOnlyMemory<byte> bytes) in shards.Zip(data))
            {
                result[shard]
                    .AddRange(
                        _shards[shard]
                            .Written.Select(range.Intersect)
                            .Where(static part => !part.IsEmpty)
                            .Select(part => new RangeWrite(
                                part,
                                bytes.Slice((int)(part.From - range.From), part.Length)
                            ))
                    );
            }

            Array.ForEach(parityShards, shard =>
                result[shard].AddRange(KeepHoles(new(range, parity[shard - _code.DataShards])))
            );
        }

        return result;
    }

    /// <summary>
    /// Parity is also computed where all data is holes. Zeroing such a range must not allocate space for it.
    /// </summary>
    private IEnumerable<RangeWrite> KeepHoles(RangeWrite parity)
    {
        if (_writes.All(static w => !w.Bytes.IsEmpty))
        {
            return [parity];
        }

        List<ByteRange> data = parity.FindDataBlocks();
        return data.Select(r => new RangeWrite(r, parity.Bytes.Slice((int)(r.From - parity.Range.From), r.Length)))
            .Concat(parity.Range.Except(data).Select(static r => new RangeWrite(r, default)));
    }

    private (List<ByteRange> Changed, List<ByteRange> Written) FindChanges(int shard)
    {
        List<ByteRange> written = [];
        foreach (RangeWrite write in _writes)
        {
            ByteRange range = _layout.ToShard(shard, write.Range);
            written =
                range.IsEmpty ? written
                : write.Bytes.IsEmpty ? [.. written.SelectMany(r => r.Except([range]))]
                : ByteRange.Merge(written.Append(range));
        }

        return (
            ByteRange.Merge(_writes.Select(w => Clip(shard, _layout.ToShard(shard, w.Range))).Concat(written)),
            written
        );
    }

    /// <summary>Returns the part of a range in which a shard had data.</summary>
    private ByteRange Clip(int shard, ByteRange range) =>
        range.Intersect(new ByteRange(0, _layout.GetShardBytes(shard, _oldSize)));

    private IEnumerable<int> GetChangedShards(ByteRange range) =>
        Enumerable
            .Range(0, _code.DataShards)
            .Where(shard => _shards[shard].Changed.Exists(r => !r.Intersect(range).IsEmpty));

    /// <summary>
    /// Returns a new buffer with what has been read of a range, and zeroes wherever else no write will go.
    /// </summary>
    private Memory<byte> Load(
        int shard,
        ByteRange range,
        IReadOnlyList<ReadOnlyMemory<byte>> old,
        Func<int, Memory<byte>> allocate
    )
    {
        Memory<byte> bytes = allocate(range.Length);
        if (_updatesParity || range.Except(_shards[shard].Written).Any())
        {
            bytes.Span.Clear();
        }

        for (int i = 0; i < Reads.Count; i++)
        {
            if (Reads[i].Shard == shard && !Reads[i].Range.Intersect(range).IsEmpty)
            {
                old[i].CopyTo(bytes[(int)(Reads[i].Range.From - range.From)..]);
            }
        }

        return bytes;
    }

    private ReadOnlyMemory<byte> ApplyWrites(int shard, ByteRange range, Memory<byte> bytes)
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

        return bytes;
    }
}
