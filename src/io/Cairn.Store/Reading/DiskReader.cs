using System.Diagnostics;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Extents;

namespace Cairn.Store.Reading;

/// <summary>
/// Reads stored extents, each unit verified. Neighbours on the disk are read at once: straight into the result where whole blocks belong
/// at a block's boundary of it, else through a buffer.
/// </summary>
internal sealed class DiskReader(AlignedBufferPool buffers)
{
    private const int RunBytesMax = 1 << 20;
    private const int DirectRunBytesMax = 4 << 20;

    /// <summary>The latency of reads that went to the disk.</summary>
    public LatencyMeter Latency { get; } = new();

    public void Read(IReadOnlyList<StoredRead> pieces, Span<byte> result, string name) =>
        Read(pieces, result, result.Length, new ReadManner(name));

    /// <summary>Reads the pieces into <paramref name="result"/>. If that is empty, they are only read into the cache.</summary>
    /// <param name="result">The buffer. It may be longer than the bytes asked for, and the excess may be overwritten.</param>
    /// <param name="count">Bytes asked for.</param>
    /// <returns>
    /// Whether all of the data is in the kernel's page cache now. If not, and the manner is <see cref="PageCacheUse.Only"/>, the result
    /// must be discarded.
    /// </returns>
    /// <exception cref="ObjectCorruptException">A unit does not match its checksum, or could not be read.</exception>
    public unsafe bool Read(IReadOnlyList<StoredRead> pieces, Span<byte> result, int count, in ReadManner how)
    {
        // Pin the array. Otherwise the garbage collector could move it off its block boundary before the disk fills it.
        fixed (byte* pinned = result)
        {
            return ReadPinned(pieces, new Span<byte>(pinned, result.Length), count, how);
        }
    }

    /// <param name="scratch">Room for a block.</param>
    /// <returns>Where the pieces are, if all of them seem to be in the kernel's page cache; otherwise null.</returns>
    public static List<FileRange>? Locate(IReadOnlyList<StoredRead> pieces, Span<byte> scratch)
    {
        scratch = scratch[..IBlockFile.BlockSize];
        var ranges = new List<FileRange>(1);
        foreach (StoredRead piece in pieces)
        {
            int before = ranges.Count;
            if (piece.Extent.Position % IBlockFile.BlockSize != 0
                || !piece.File.TryLocate(piece.Extent.Position, piece.Extent.Length, ranges)
                || (ranges.Count > before && piece.File.ReadIfCached(piece.Extent.Position, scratch) == 0))
            {
                return null;
            }
        }

        StoredRead last = pieces[^1];
        return last.File.ReadIfCached(last.Extent.Position + last.Extent.Length - scratch.Length, scratch) > 0 ? ranges : null;
    }

    /// <summary>Verifies a piece that the caller has read, and copies it into the result.</summary>
    /// <param name="read">The bytes read, starting at the piece's first stored byte.</param>
    /// <returns>False if the piece does not match its checksums.</returns>
    public static bool TryTake(StoredRead piece, ReadOnlySpan<byte> read, Span<byte> result, in ReadManner how)
    {
        try
        {
            Take(piece, read, result, how);
            return true;
        }
        catch (ObjectCorruptException)
        {
            return false;
        }
    }

    private static void Take(StoredRead piece, ReadOnlySpan<byte> read, Span<byte> result, in ReadManner how)
    {
        Verify(piece, read[..piece.Extent.StoredLength], how);
        if (!result.IsEmpty)
        {
            read.Slice(piece.Extent.Skip, piece.Extent.Length).CopyTo(result[piece.Target..]);
        }
    }

    private bool ReadPinned(IReadOnlyList<StoredRead> pieces, Span<byte> result, int count, in ReadManner how)
    {
        bool isCached = true;
        for (int first = 0; first < pieces.Count && (isCached || how.PageCache != PageCacheUse.Only);)
        {
            int last = LastOfDirect(pieces, first, result, count);
            if (last >= first)
            {
                isCached &= ReadDirect(pieces, first, last, result, how);
                first = last + 1;
                continue;
            }

            last = first;
            long from = pieces[first].Extent.Position & -IBlockFile.BlockSize;
            long to = End(pieces[first].Extent);
            while (last + 1 < pieces.Count && Follows(pieces[last], pieces[last + 1]) && End(pieces[last + 1].Extent) - from <= RunBytesMax)
            {
                to = End(pieces[++last].Extent);
            }

            AlignedBuffer buffer = buffers.Rent((int)(to - from));
            try
            {
                isCached &= ReadRun(pieces, first, last, from, buffer.Span[..(int)(to - from)], result, how);
            }
            finally
            {
                buffers.Return(buffer);
            }

            first = last + 1;
        }

        return isCached;
    }

    private bool ReadRun(
        IReadOnlyList<StoredRead> pieces, int first, int last, long from, Span<byte> run, Span<byte> result, in ReadManner how)
    {
        bool isCached = Read(pieces[first].File, from, run, how);
        if (!isCached && how.PageCache == PageCacheUse.Only)
        {
            return false;
        }

        for (int i = first; i <= last; i++)
        {
            Take(pieces[i], run[(int)(pieces[i].Extent.Position - from)..], result, how);
        }

        return isCached;
    }

    private bool ReadDirect(IReadOnlyList<StoredRead> pieces, int first, int last, Span<byte> result, in ReadManner how)
    {
        int target = pieces[first].Target;
        int from = pieces[first].Extent.Position;
        bool isCached = Read(pieces[first].File, from, result.Slice(target, (int)(End(pieces[last].Extent) - from)), how);
        if (!isCached && how.PageCache == PageCacheUse.Only)
        {
            return false;
        }

        for (int i = first; i <= last; i++)
        {
            Verify(pieces[i], result.Slice(pieces[i].Target, pieces[i].Extent.StoredLength), how);
        }

        return isCached;
    }

    /// <returns>
    /// The last of the consecutive pieces that can be read straight into the result, because their blocks lie there as on the disk. It is
    /// one less than the first if that piece can't.
    /// </returns>
    private static int LastOfDirect(IReadOnlyList<StoredRead> pieces, int first, Span<byte> result, int count)
    {
        int last = first - 1;
        while (!result.IsEmpty
            && last + 1 < pieces.Count
            && IsWhole(pieces[last + 1], result, count)
            && (last < first || (Follows(pieces[last], pieces[last + 1]) && IsParallel(pieces[first], pieces[last + 1])
                && End(pieces[last + 1].Extent) - pieces[first].Extent.Position <= DirectRunBytesMax)))
        {
            last++;
        }

        return last;
    }

    private static bool IsWhole(StoredRead piece, Span<byte> result, int count)
    {
        Extent extent = piece.Extent;
        return extent.Skip == 0
            && extent.Length == extent.StoredLength
            && extent.Position % IBlockFile.BlockSize == 0
            && BulkData.IsAligned(result.Slice(piece.Target, 0))
            && (extent.StoredLength % IBlockFile.BlockSize == 0
                || (piece.Target + extent.Length == count && piece.Target + AlignedBuffer.RoundUp(extent.StoredLength) <= result.Length));
    }

    private static bool IsParallel(StoredRead a, StoredRead b) => b.Extent.Position - a.Extent.Position == b.Target - a.Target;

    private bool Read(IBlockFile file, long from, Span<byte> buffer, in ReadManner how)
    {
        try
        {
            if (how.PageCache == PageCacheUse.Fill)
            {
                file.ReadCached(from, buffer);
                return true;
            }

            int cached = how.PageCache == PageCacheUse.None ? 0 : file.ReadIfCached(from, buffer);
            if (cached < buffer.Length && how.PageCache != PageCacheUse.Only)
            {
                long begun = Stopwatch.GetTimestamp();
                file.Read(from + cached, buffer[cached..]);
                Latency.Note(begun);
            }

            return cached == buffer.Length;
        }
        catch (IOException e)
        {
            throw new ObjectCorruptException($"{how.Of}: cannot read {file.Name} at {from}: {e.Message}", e);
        }
    }

    private static void Verify(StoredRead piece, ReadOnlySpan<byte> stored, in ReadManner how)
    {
        Extent extent = piece.Extent;
        for (int unit = 0; unit < extent.Sums.Length; unit++)
        {
            int at = unit * ExtentLayout.UnitBytes;
            ReadOnlySpan<byte> bytes = stored[at..Math.Min(at + ExtentLayout.UnitBytes, stored.Length)];
            if (Crc32C.Compute(bytes) != extent.Sums[unit])
            {
                throw new ObjectCorruptException($"{how.Of}: checksum mismatch in {piece.File.Name} at {extent.Position + at}");
            }

            how.Verified?.Invoke(piece, extent.Position + at, bytes);
        }
    }

    private static long End(in Extent extent) => AlignedBuffer.RoundUp((long)extent.Position + extent.StoredLength);

    private static bool Follows(StoredRead a, StoredRead b) =>
        ReferenceEquals(a.Segment, b.Segment)
        && b.Extent.Position >= a.Extent.Position
        && (b.Extent.Position & -IBlockFile.BlockSize) <= End(a.Extent);
}

/// <param name="Of">The object that the data belongs to, for error messages.</param>
/// <param name="Verified">If not null, it is called for each unit that was read and verified.</param>
internal readonly record struct ReadManner(object Of, PageCacheUse PageCache = PageCacheUse.None, VerifiedUnit? Verified = null);

internal delegate void VerifiedUnit(StoredRead piece, int position, ReadOnlySpan<byte> unit);
