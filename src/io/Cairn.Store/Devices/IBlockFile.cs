using Cairn.Objects;

namespace Cairn.Store.Devices;

/// <summary>
/// A file that is read and written in multiples of <see cref="BlockSize"/> from aligned memory, as <c>O_DIRECT</c>
/// requires.
/// </summary>
internal interface IBlockFile : IDisposable
{
    const int BlockSize = 4096;

    string Name { get; }

    long Length { get; }

    /// <summary>
    /// Whether the first write to a range makes the next sync more expensive, because the underlying file system must
    /// record that the range is now written.
    /// </summary>
    bool HasFirstWritePenalty => true;

    /// <summary>
    /// The file's allocated space plus the free space of its file system. A block device has no such limit.
    /// </summary>
    long MaxSpace => long.MaxValue;

    /// <summary>
    /// Reserves the space of a range so that writes to it cannot fail for lack of space, extending the file if
    /// necessary. When space is low, the remainder is kept for writes that do not preallocate.
    /// </summary>
    /// <exception cref="DiskFullException">There is not enough space.</exception>
    void Allocate(long offset, long length);

    /// <summary>Fills the buffer.</summary>
    /// <exception cref="EndOfStreamException">The file ends before the buffer is full.</exception>
    void Read(long offset, Span<byte> buffer);

    /// <summary>
    /// Fills the buffer through the kernel's page cache, which keeps the data until the memory is needed.
    /// </summary>
    /// <exception cref="EndOfStreamException">The file ends before the buffer is full.</exception>
    void ReadBuffered(long offset, Span<byte> buffer) => Read(offset, buffer);

    /// <summary>Copies from the kernel's page cache without waiting for the disk.</summary>
    /// <returns>The number of bytes copied, up to the first block that is not cached.</returns>
    int ReadIfCached(long offset, Span<byte> buffer) => 0;

    /// <summary>
    /// Drops a range from the kernel's page cache because the cached copy is bad. The next read goes to the disk.
    /// </summary>
    void InvalidateCache(long offset, int length) { }

    /// <summary>Gets the physical location of a range, so that a socket can send it directly from the file.</summary>
    /// <returns>False if the file cannot be read that way.</returns>
    bool TryGetPhysicalRanges(long offset, int length, List<FileRange> ranges) => false;

    /// <summary>
    /// Returns the physical location of a range, so that a ring can read it, or write it without a separate sync.
    /// </summary>
    /// <returns>Null if that would take more than one operation.</returns>
    FileLocation? FindPhysicalLocation(long offset, int length, bool forWrite) => null;

    void Write(long offset, ReadOnlySpan<byte> data);

    /// <summary>Writes the pieces consecutively, in a single operation if the device can.</summary>
    void Write(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        foreach (IoBuffer piece in pieces)
        {
            Write(offset, piece.Bytes);
            offset += piece.Length;
        }
    }

    /// <summary>
    /// Writes the pieces together with the group's other writes if the device supports it. They are written no later
    /// than when the group completes.
    /// </summary>
    void Write(long offset, ReadOnlySpan<IoBuffer> pieces, WriteGroup group) => Write(offset, pieces);

    /// <summary>Makes all written data durable. After a failure, the contents of the disk are unknown.</summary>
    void Sync();
}
