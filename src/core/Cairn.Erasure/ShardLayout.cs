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

        // The list is compacted in place. Its first mergedCount entries are the result so far.
        int mergedCount = 0;
        for (int i = 0; i < merged.Count; i++)
        {
            ByteRange next = merged[i];
            bool touchesLast = mergedCount > 0 && next.From <= merged[mergedCount - 1].To;
            if (touchesLast)
            {
                ByteRange last = merged[mergedCount - 1];
                merged[mergedCount - 1] = new ByteRange(last.From, Math.Max(last.To, next.To));
            }
            else if (!next.IsEmpty)
            {
                merged[mergedCount] = next;
                mergedCount++;
            }
        }

        merged.RemoveRange(mergedCount, merged.Count - mergedCount);
        return merged;
    }

    /// <summary>
    /// Returns the parts of this range that none of the others covers. They must be sorted and disjoint.
    /// </summary>
    public IEnumerable<ByteRange> Except(IEnumerable<ByteRange> others)
    {
        ulong gapStart = From;
        foreach (ByteRange other in others)
        {
            ulong gapEnd = Math.Min(other.From, To);
            if (gapStart < gapEnd)
            {
                yield return new ByteRange(gapStart, gapEnd);
            }

            gapStart = Math.Max(gapStart, other.To);
        }

        if (gapStart < To)
        {
            yield return new ByteRange(gapStart, To);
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
/// <param name="DataShards">The number of data shards, k.</param>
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
        ulong fullStripes = objectBytes / Stripe;
        ulong lastStripeBytes = objectBytes % Stripe;

        // The shard also holds the part of the last, partial stripe that falls into its unit.
        ulong unitStart = shard < DataShards ? (ulong)shard * Unit : 0;
        ulong lastUnitBytes = Math.Clamp(lastStripeBytes, unitStart, unitStart + Unit) - unitStart;
        return (fullStripes * Unit) + lastUnitBytes;
    }

    /// <summary>Returns a data shard's part of a range of the object, which may be empty.</summary>
    public ByteRange ToShard(int shard, ByteRange range) =>
        new(GetShardBytes(shard, range.From), GetShardBytes(shard, range.To));

    /// <summary>Returns the ranges of the object that a range of a data shard holds, in order.</summary>
    public IEnumerable<ByteRange> ToObject(int shard, ByteRange range)
    {
        ulong start = range.From;
        while (start < range.To)
        {
            ulong unitEnd = start - (start % Unit) + Unit;
            ulong end = Math.Min(range.To, unitEnd);
            ulong objectOffset = GetObjectOffset(shard, start);
            yield return new ByteRange(objectOffset, objectOffset + (end - start));
            start = end;
        }
    }

    /// <summary>Copies a range of a data shard out of a buffer that holds the object from an offset on.</summary>
    public void CopyToShard(int shard, ulong shardOffset, Span<byte> shardBytes, ulong offset, ReadOnlySpan<byte> bytes)
    {
        int copied = 0;
        while (copied < shardBytes.Length)
        {
            ulong position = shardOffset + (ulong)copied;
            int length = Math.Min(shardBytes.Length - copied, GetBytesLeftInUnit(position));
            int bufferOffset = (int)(GetObjectOffset(shard, position) - offset);
            bytes.Slice(bufferOffset, length).CopyTo(shardBytes[copied..]);
            copied += length;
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
        int copied = 0;
        while (copied < shardBytes.Length)
        {
            ulong position = shardOffset + (ulong)copied;
            int length = Math.Min(shardBytes.Length - copied, GetBytesLeftInUnit(position));
            int bufferOffset = (int)(GetObjectOffset(shard, position) - offset);
            shardBytes.Slice(copied, length).CopyTo(bytes[bufferOffset..]);
            copied += length;
        }
    }

    private int GetBytesLeftInUnit(ulong shardOffset) => UnitBytes - (int)(shardOffset % Unit);

    /// <summary>Returns the offset in the object of a byte of a data shard.</summary>
    private ulong GetObjectOffset(int shard, ulong shardOffset)
    {
        ulong stripeStart = shardOffset / Unit * Stripe;
        ulong unitStart = stripeStart + ((ulong)shard * Unit);
        return unitStart + (shardOffset % Unit);
    }
}
