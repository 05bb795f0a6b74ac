namespace Cairn.Erasure;

/// <summary>A range of bytes, in an object or in a shard.</summary>
/// <param name="To">The exclusive end.</param>
public readonly record struct ByteRange(ulong From, ulong To)
{
    public bool IsEmpty => To <= From;

    /// <exception cref="OverflowException">The range is 2 GiB or longer.</exception>
    public int Length => IsEmpty ? 0 : checked((int)(To - From));

    /// <summary>Sorts ranges, joins those that touch, and drops empty ones.</summary>
    public static List<ByteRange> Merge(IEnumerable<ByteRange> ranges)
    {
        List<ByteRange> merged = [.. ranges];
        merged.Sort(static (a, b) => a.From.CompareTo(b.From));
        int count = 0;
        for (int i = 0; i < merged.Count; i++)
        {
            if (count > 0 && merged[i].From <= merged[count - 1].To)
            {
                merged[count - 1] = merged[count - 1] with { To = Math.Max(merged[count - 1].To, merged[i].To) };
            }
            else if (!merged[i].IsEmpty)
            {
                merged[count++] = merged[i];
            }
        }

        merged.RemoveRange(count, merged.Count - count);
        return merged;
    }

    /// <summary>
    /// Returns the parts of this range that none of the others covers. They must be sorted and disjoint.
    /// </summary>
    public IEnumerable<ByteRange> Except(IEnumerable<ByteRange> others)
    {
        ulong at = From;
        foreach (ByteRange other in others.Append(new ByteRange(To, To)))
        {
            if (at < Math.Min(other.From, To))
            {
                yield return new ByteRange(at, Math.Min(other.From, To));
            }

            at = Math.Max(at, other.To);
        }
    }

    /// <summary>Returns the common part, which may be empty.</summary>
    public ByteRange Intersect(ByteRange other) => new(Math.Max(From, other.From), Math.Min(To, other.To));
}

/// <summary>
/// Distributes an object over k data shards: unit i of the object is unit i / k of shard i mod k. Any range of the
/// object is therefore one range of each shard. A shard reads as zeroes beyond its length, and parity shards are as
/// long as shard 0.
/// </summary>
/// <param name="DataShards">k.</param>
/// <param name="UnitBytes">The size of a unit, at least 1.</param>
public readonly record struct ShardLayout(int DataShards, int UnitBytes)
{
    private ulong Unit => (ulong)UnitBytes;

    private ulong Stripe => Unit * (ulong)DataShards;

    /// <summary>
    /// Returns how many of the object's first bytes a data shard holds. For a parity shard, that is its length.
    /// </summary>
    public ulong GetShardBytes(int shard, ulong objectBytes)
    {
        ulong start = shard < DataShards ? (ulong)shard * Unit : 0;
        return (objectBytes / Stripe * Unit) + Math.Clamp(objectBytes % Stripe, start, start + Unit) - start;
    }

    /// <summary>Returns a data shard's part of a range of the object, which may be empty.</summary>
    public ByteRange ToShard(int shard, ByteRange range) =>
        new(GetShardBytes(shard, range.From), GetShardBytes(shard, range.To));

    /// <summary>Returns the ranges of the object that a range of a data shard holds, in order.</summary>
    public IEnumerable<ByteRange> ToObject(int shard, ByteRange range)
    {
        for (ulong at = range.From, end; at < range.To; at = end)
        {
            end = Math.Min(range.To, at - (at % Unit) + Unit);
            yield return new ByteRange(GetObjectOffset(shard, at), GetObjectOffset(shard, at) + (end - at));
        }
    }

    /// <summary>Copies a range of a data shard out of a buffer that holds the object from an offset on.</summary>
    public void CopyToShard(int shard, ulong shardOffset, Span<byte> shardBytes, ulong offset, ReadOnlySpan<byte> bytes)
    {
        for (int at = 0, length; at < shardBytes.Length; at += length)
        {
            length = Math.Min(shardBytes.Length - at, UnitBytes - (int)((shardOffset + (ulong)at) % Unit));
            bytes
                .Slice((int)(GetObjectOffset(shard, shardOffset + (ulong)at) - offset), length)
                .CopyTo(shardBytes[at..]);
        }
    }

    /// <summary>The reverse of <see cref="CopyToShard"/>.</summary>
    public void CopyToObject(
        int shard,
        ulong shardOffset,
        ReadOnlySpan<byte> shardBytes,
        ulong offset,
        Span<byte> bytes
    )
    {
        for (int at = 0, length; at < shardBytes.Length; at += length)
        {
            length = Math.Min(shardBytes.Length - at, UnitBytes - (int)((shardOffset + (ulong)at) % Unit));
            shardBytes
                .Slice(at, length)
                .CopyTo(bytes[(int)(GetObjectOffset(shard, shardOffset + (ulong)at) - offset)..]);
        }
    }

    private ulong GetObjectOffset(int shard, ulong offset) =>
        (offset / Unit * Stripe) + ((ulong)shard * Unit) + (offset % Unit);
}
