using Cairn.Pg.Buffers;

namespace Cairn.Pg.Ops;

/// <summary>
/// The changes that an operation has made so far on top of the stored data. A later read step gets the stored bytes of
/// its range with these changes applied in order.
/// </summary>
[Borrows(Until.InputEnds)]
internal sealed class DataOverlay
{
    private readonly List<Change> _changes = [];

    // The stored bytes from this offset on were truncated. They stay discarded even if the object has grown again.
    private ulong _storedEnd;

    public void Reset(ulong storedSize)
    {
        _changes.Clear();
        _storedEnd = storedSize;
    }

    public void Write(ulong offset, ReadOnlyMemory<byte> data)
    {
        if (!data.IsEmpty)
        {
            _changes.Add(new Change(offset, (ulong)data.Length, data));
        }
    }

    public void Zero(ulong offset, ulong length) => _changes.Add(new Change(offset, length, Data: default));

    /// <summary>Truncates the data. If the object grows again, the bytes past the new end read as zeroes.</summary>
    public void Truncate(ulong size)
    {
        _storedEnd = Math.Min(_storedEnd, size);
        if (_changes.Count > 0)
        {
            Zero(size, ulong.MaxValue - size);
        }
    }

    /// <summary>Returns the part of a range that must be read from the store, which may be empty.</summary>
    public DataExtent GetStoredPart(ulong offset, ulong length)
    {
        if (offset >= _storedEnd)
        {
            return new DataExtent(offset, 0);
        }

        return new DataExtent(offset, Math.Min(length, _storedEnd - offset));
    }

    /// <summary>Returns the bytes of a range, given its stored part.</summary>
    public ReadOnlyMemory<byte> ApplyChanges(ulong offset, int length, ReadOnlyMemory<byte> stored)
    {
        if (_changes.Count == 0 && stored.Length == length)
        {
            return stored; // The common case: return the data without copying it.
        }

        // Whatever lies beyond the stored part reads as zeroes.
        byte[] bytes = new byte[length];
        stored.CopyTo(bytes);

        // The changes are replayed in order, each where it overlaps the range.
        foreach (Change change in _changes)
        {
            ApplyChange(change, bytes, offset);
        }

        return bytes;
    }

    /// <summary>Applies the part of a change that overlaps a buffer.</summary>
    /// <param name="offset">The offset in the object at which the buffer begins.</param>
    private static void ApplyChange(Change change, byte[] buffer, ulong offset)
    {
        ulong overlapStart = Math.Max(offset, change.Offset);
        ulong overlapEnd = Math.Min(offset + (ulong)buffer.Length, change.Offset + change.Length);
        if (overlapStart >= overlapEnd)
        {
            return;
        }

        Span<byte> target = buffer.AsSpan((int)(overlapStart - offset), (int)(overlapEnd - overlapStart));
        bool isZeroing = change.Data.IsEmpty;
        if (isZeroing)
        {
            target.Clear();
            return;
        }

        int offsetInChange = (int)(overlapStart - change.Offset);
        change.Data.Span.Slice(offsetInChange, target.Length).CopyTo(target);
    }

    /// <summary>A range that was overwritten with <paramref name="Data"/>, or with zeroes if that is empty.</summary>
    private readonly record struct Change(ulong Offset, ulong Length, ReadOnlyMemory<byte> Data);
}
