using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Erasure;
using Cairn.Objects;

namespace Cairn.Simulation.Stores;

/// <summary>
/// An object in a <see cref="ModelStore"/>. It is immutable, including the data array by convention: a write creates a
/// new array.
/// </summary>
public sealed record ModelObject
{
    public static ModelObject Empty { get; } = new();

    public byte[] Data { get; init; } = [];

    /// <summary>Which bytes of the data are allocated. All others are holes and read as zeros.</summary>
    public bool[] IsStored { get; init; } = [];

    public Eversion Version { get; init; }

    public long ModifiedUnixMs { get; init; }

    /// <inheritdoc cref="ObjectStat.Since"/>
    public ulong Since { get; init; }

    /// <inheritdoc cref="ObjectStat.OlderClone"/>
    public ulong Older { get; init; }

    /// <inheritdoc cref="ObjectStat.IsWhiteout"/>
    public bool IsWhiteout { get; init; }

    public ImmutableSortedDictionary<string, byte[]> Xattrs { get; init; } =
        ImmutableSortedDictionary.Create<string, byte[]>(Utf8Order.Instance);

    public ImmutableSortedDictionary<string, byte[]> Omap { get; init; } =
        ImmutableSortedDictionary.Create<string, byte[]>(Utf8Order.Instance);

    /// <summary>Whether the stored bytes are corrupt, so that reads fail until the object is replaced.</summary>
    public bool Corrupt { get; init; }

    /// <summary>The sorted ranges that fail to read until they are overwritten. The others remain readable.</summary>
    public IReadOnlyList<ByteRange> BadRanges { get; init; } = [];

    /// <summary>Whether a bad range may have been marked as lost, so that its original bytes are unknown.</summary>
    public bool HasLostRanges { get; init; }

    public ObjectStat Stat =>
        new((ulong)Data.Length, Version, ModifiedUnixMs)
        {
            Since = Since,
            OlderClone = Older,
            IsWhiteout = IsWhiteout,
        };

    public ModelObject Write(ulong offset, ReadOnlySpan<byte> bytes)
    {
        int start = checked((int)offset);
        ModelObject written = CopyAround(start, bytes.Length, isStored: true);
        bytes.CopyTo(written.Data.AsSpan(start));
        return written;
    }

    public ModelObject Zero(ulong offset, ulong length)
    {
        if (length == 0)
        {
            return this;
        }

        int start = checked((int)offset);
        int count = checked((int)length);
        ModelObject zeroed = CopyAround(start, count, isStored: false);
        zeroed.Data.AsSpan(start, count).Clear();
        return zeroed;
    }

    public ModelObject Truncate(ulong size)
    {
        byte[] data = new byte[checked((int)size)];
        bool[] stored = new bool[data.Length];
        int keptLength = Math.Min(Data.Length, data.Length);
        Data.AsSpan(0, keptLength).CopyTo(data);
        IsStored.AsSpan(0, keptLength).CopyTo(stored);
        return this with
        {
            Data = data,
            IsStored = stored,
            Corrupt = Corrupt && size > 0,
            BadRanges = ListBadRangesOutside(new ByteRange(size, ulong.MaxValue)),
        };
    }

    public bool IsBad(ByteRange range) => BadRanges.Any(bad => !bad.Intersect(range).IsEmpty);

    public ModelObject WithBadRange(ByteRange range) =>
        this with
        {
            BadRanges = ByteRange.Merge([.. BadRanges, range]),
        };

    public ModelObject MarkLost(ulong offset, ulong length)
    {
        ModelObject marked = Write(offset, new byte[length]).WithBadRange(new ByteRange(offset, offset + length));
        return marked with { HasLostRanges = true };
    }

    /// <summary>
    /// Counts the bytes at the start that have the same value and the same allocation in both objects.
    /// </summary>
    public int CountEqualLeadingBytes(ModelObject other)
    {
        int equalData = Data.AsSpan().CommonPrefixLength(other.Data);
        int equalAllocation = IsStored.AsSpan().CommonPrefixLength(other.IsStored);
        return Math.Min(equalData, equalAllocation);
    }

    /// <summary>Counts the allocated bytes that differ from those of the next newer clone or the head.</summary>
    public long CountBytesNotSharedWith(ModelObject newer)
    {
        long count = 0;
        for (int at = CountEqualLeadingBytes(newer); at < Data.Length; at++)
        {
            if (IsStored[at] && !newer.StoresByte(at, Data[at]))
            {
                count++;
            }
        }

        return count;
    }

    /// <summary>Computes a checksum of everything that a client can see. It is equal for identical replicas.</summary>
    public uint ComputeFingerprint()
    {
        uint crc = Crc32C.Compute(Data);
        crc = Crc32C.Append(crc, BitConverter.GetBytes(Version.Version));
        crc = Crc32C.Append(crc, BitConverter.GetBytes(Version.Epoch.Value));
        crc = Crc32C.Append(crc, BitConverter.GetBytes(Since));
        crc = Crc32C.Append(crc, BitConverter.GetBytes(Older));
        crc = Crc32C.Append(crc, [IsWhiteout ? (byte)1 : (byte)0]);
        foreach (var (key, value) in Xattrs.Concat(Omap))
        {
            crc = Crc32C.Append(crc, System.Text.Encoding.UTF8.GetBytes(key));
            crc = Crc32C.Append(crc, BitConverter.GetBytes(value.Length));
            crc = Crc32C.Append(crc, value);
        }

        return Crc32C.Append(crc, BitConverter.GetBytes(Xattrs.Count));
    }

    private bool StoresByte(int offset, byte value) =>
        offset < Data.Length && IsStored[offset] && Data[offset] == value;

    /// <summary>Copies the object except for the data in a range, which the caller must fill.</summary>
    private ModelObject CopyAround(int start, int count, bool isStored)
    {
        int end = checked(start + count);
        byte[] data = GC.AllocateUninitializedArray<byte>(Math.Max(Data.Length, end));
        int keptBefore = Math.Min(start, Data.Length);
        Data.AsSpan(0, keptBefore).CopyTo(data);
        data.AsSpan(keptBefore, start - keptBefore).Clear();
        if (end < Data.Length)
        {
            Data.AsSpan(end).CopyTo(data.AsSpan(end));
        }

        // Both objects share the allocation array if it does not change.
        bool[] stored = IsStored;
        bool changesAllocation = stored.Length != data.Length || stored.AsSpan(start, count).Contains(!isStored);
        if (changesAllocation)
        {
            stored = new bool[data.Length];
            IsStored.CopyTo(stored, 0);
            stored.AsSpan(start, count).Fill(isStored);
        }

        // Only a complete overwrite clears the corruption.
        bool isCompleteOverwrite = start == 0 && count >= Data.Length;
        return this with
        {
            Data = data,
            IsStored = stored,
            Corrupt = Corrupt && !isCompleteOverwrite,
            BadRanges = ListBadRangesOutside(new ByteRange((ulong)start, (ulong)end)),
        };
    }

    private IReadOnlyList<ByteRange> ListBadRangesOutside(ByteRange replaced) =>
        BadRanges.Count == 0 ? BadRanges : [.. BadRanges.SelectMany(bad => bad.Except([replaced]))];
}
