using Cairn.Backups.Format;

namespace Cairn.Backups;

/// <summary>
/// The data of one segment during a restore, in windows of the size of a full pack. A pack that fills a window becomes
/// that window, so the data of a full backup is not copied. Thread-safe.
/// </summary>
/// <remarks>A window is not cleared, so only the ranges that have been added may be read.</remarks>
internal sealed class SegmentBuffer(SegmentIndex index)
{
    private const int WindowBytes = SegmentMap.PackBlocks * SegmentMap.BlockBytes;

    private readonly Lock _lock = new();
    private readonly Window?[] _windows = new Window?[SegmentMap.PacksPerBackup];

    /// <summary>Adds the blocks of a pack that the segment uses. The pack must not be changed afterward.</summary>
    public void Add(byte[] pack, IEnumerable<SegmentIndex.Types.Extent> extents)
    {
        foreach (SegmentIndex.Types.Extent extent in extents)
        {
            int offset = extent.Block * SegmentMap.BlockBytes;
            int length = extent.Count * SegmentMap.BlockBytes;
            if (length == WindowBytes && offset % WindowBytes == 0)
            {
                _windows[offset / WindowBytes] = new Window(offset, pack);
            }
            else
            {
                Copy(pack.AsSpan(extent.PackBlock * SegmentMap.BlockBytes, length), offset);
            }
        }
    }

    /// <summary>Returns a range that has been added, and that is within one window.</summary>
    public ReadOnlyMemory<byte> Slice(int offset, int length)
    {
        Window window = GetWindow(offset);
        return window.Data.AsMemory(offset - window.Offset, length);
    }

    private void Copy(ReadOnlySpan<byte> data, int offset)
    {
        while (!data.IsEmpty)
        {
            int length = Math.Min(data.Length, WindowBytes - (offset % WindowBytes));
            Window window = GetWindow(offset);
            data[..length].CopyTo(window.Data.AsSpan(offset - window.Offset));

            data = data[length..];
            offset += length;
        }
    }

    private Window GetWindow(int offset)
    {
        int number = offset / WindowBytes;
        lock (_lock)
        {
            _windows[number] ??= CreateWindow(number);
            return _windows[number]!;
        }
    }

    /// <summary>Creates a window that reaches only from its first block with data to its last.</summary>
    private Window CreateWindow(int number)
    {
        int first = number * SegmentMap.PackBlocks;
        int end = first + SegmentMap.PackBlocks;
        SegmentIndex.Types.Extent[] extents = [.. index.Extents.Where(e => e.Block < end && e.Block + e.Count > first)];

        first = Math.Max(first, extents[0].Block);
        end = Math.Min(end, extents[^1].Block + extents[^1].Count);
        byte[] data = GC.AllocateUninitializedArray<byte>((end - first) * SegmentMap.BlockBytes);
        return new Window(first * SegmentMap.BlockBytes, data);
    }

    /// <param name="Offset">The offset of the data in the segment.</param>
    private sealed record Window(int Offset, byte[] Data);
}
