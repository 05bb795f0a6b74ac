using FASTER.core;

namespace Cairn.Store.Index;

/// <summary>The FASTER callbacks, which copy a value into the caller's reusable buffer.</summary>
internal sealed class FasterIndexCallbacks : SpanByteFunctions<IndexKey, IndexValue, Empty>
{
    /// <summary>The address to which compaction copied the last record.</summary>
    private long _copiedTo;

    /// <exception cref="OperationCanceledException">
    /// Compaction lost a race. FASTER links a copy into its chain with a compare-and-swap on the first record's address. If another key's
    /// record got there first, FASTER would retry forever with the same stale address, and no page could be evicted in the meantime.
    /// </exception>
    public override bool SingleWriter(
        ref IndexKey key, ref SpanByte input, ref SpanByte src, ref SpanByte dst,
        ref IndexValue output, ref UpsertInfo upsertInfo, WriteReason reason)
    {
        if (reason == WriteReason.Compaction)
        {
            if (upsertInfo.Address == _copiedTo)
            {
                throw new OperationCanceledException();
            }

            _copiedTo = upsertInfo.Address;
        }

        return base.SingleWriter(ref key, ref input, ref src, ref dst, ref output, ref upsertInfo, reason);
    }

    public override bool SingleReader(
        ref IndexKey key, ref SpanByte input, ref SpanByte value, ref IndexValue dst, ref ReadInfo readInfo)
    {
        dst ??= new IndexValue();
        dst.Set(value.AsReadOnlySpan());
        return true;
    }

    public override bool ConcurrentReader(
        ref IndexKey key, ref SpanByte input, ref SpanByte value, ref IndexValue dst, ref ReadInfo readInfo)
    {
        dst.Set(value.AsReadOnlySpan());
        return true;
    }
}

/// <summary>A value read from the index.</summary>
internal sealed class IndexValue
{
    private byte[] _bytes = new byte[1024];
    private int _length;

    public ReadOnlySpan<byte> Span => _bytes.AsSpan(0, _length);

    public void Set(ReadOnlySpan<byte> value)
    {
        if (value.Length > _bytes.Length)
        {
            _bytes = new byte[System.Numerics.BitOperations.RoundUpToPowerOf2((uint)value.Length)];
        }

        value.CopyTo(_bytes);
        _length = value.Length;
    }
}
