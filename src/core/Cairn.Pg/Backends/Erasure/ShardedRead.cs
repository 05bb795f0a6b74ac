using Cairn.Erasure;
using Cairn.Pg.Buffers;
using Cairn.Pg.Ops;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Assembles the extents of an object that a client operation reads. Each extent has one buffer, into which the parts
/// from the data shards are copied as they arrive.
/// </summary>
[Borrows(Until.RequestEnds)]
internal sealed class ShardedRead
{
    private readonly ShardLayout _layout;
    private readonly ByteRange[] _extents;
    private readonly Memory<byte>[] _buffers;

    public ShardedRead(ShardLayout layout, IReadOnlyList<DataExtent> extents, Func<int, Memory<byte>> allocate)
    {
        _layout = layout;
        _extents = [.. extents.Select(static e => new ByteRange(e.Offset, e.Offset + e.Length))];
        _buffers = new Memory<byte>[_extents.Length];
        for (int i = 0; i < _extents.Length; i++)
        {
            _buffers[i] = allocate(_extents[i].Length);
        }
    }

    /// <summary>Lists the ranges of the data shards that hold the extents.</summary>
    public List<ShardRange> ListShardRanges()
    {
        List<ShardRange> ranges = [];
        for (int shard = 0; shard < _layout.DataShards; shard++)
        {
            IEnumerable<ByteRange> parts = _extents.Select(extent => _layout.ToShard(shard, extent));
            foreach (ByteRange range in ByteRange.Merge(parts))
            {
                ranges.Add(new ShardRange(shard, range));
            }
        }

        return ranges;
    }

    /// <summary>Copies a range of a data shard to its places in the buffers of the extents that overlap it.</summary>
    public void Scatter(ShardRange source, ReadOnlySpan<byte> data)
    {
        for (int i = 0; i < _extents.Length; i++)
        {
            ByteRange extent = _extents[i];
            ByteRange part = _layout.ToShard(source.Shard, extent).Intersect(source.Range);
            if (part.IsEmpty)
            {
                continue;
            }

            int offsetInData = (int)(part.From - source.Range.From);
            ReadOnlySpan<byte> partData = data.Slice(offsetInData, part.Length);
            _layout.CopyToObject(source.Shard, part.From, partData, extent.From, _buffers[i].Span);
        }
    }

    /// <summary>Returns the content of each extent.</summary>
    public ReadOnlyMemory<byte>[] GetData() =>
        Array.ConvertAll(_buffers, static buffer => (ReadOnlyMemory<byte>)buffer);
}
