using Cairn.Objects;

namespace Cairn.Store.Devices;

/// <summary>
/// One file, read and written in whole blocks of <see cref="BlockSize"/> from memory aligned to it, as <c>O_DIRECT</c> wants.
/// </summary>
internal interface IBlockFile : IDisposable
{
    const int BlockSize = 4096;

    string Name { get; }

    long Length { get; }

    /// <summary>
    /// A file system below notes which space was written the first time: the sync after such a write costs it more than others.
    /// </summary>
    bool NotesFirstWrites => true;

    /// <summary>The file's allocated space plus the free space of its file system. A block device has no such limit.</summary>
    long SpaceMax => long.MaxValue;

    /// <summary>
    /// Reserves the space of a range, so that a write there cannot run out of it. The file is as long as its end at least. Where little is
    /// left, that is kept for what is written without asking.
    /// </summary>
    /// <exception cref="DiskFullException">There is not enough space.</exception>
    void Allocate(long offset, long length);

    /// <summary>Fills the buffer.</summary>
    /// <exception cref="EndOfStreamException">The file ends before the buffer is full.</exception>
    void Read(long offset, Span<byte> buffer);

    /// <summary>Fills the buffer through the kernel's page cache, which keeps the data until the memory is needed.</summary>
    /// <exception cref="EndOfStreamException">The file ends before the buffer is full.</exception>
    void ReadCached(long offset, Span<byte> buffer) => Read(offset, buffer);

    /// <summary>Copies from the kernel's page cache without waiting for the disk.</summary>
    /// <returns>The number of bytes copied, up to the first block that is not cached.</returns>
    int ReadIfCached(long offset, Span<byte> buffer) => 0;

    /// <summary>Drops a range from the kernel's page cache because it is wrong there. The next read goes to the disk.</summary>
    void ForgetCached(long offset, int length)
    {
    }

    /// <summary>Reports where a range is, so that a socket can send it straight from the file.</summary>
    /// <returns>False if the file can't be read that way.</returns>
    bool TryLocate(long offset, int length, List<FileRange> ranges) => false;

    /// <summary>Reports where a range is, so that a ring can read it, or write it without anything else needing a sync.</summary>
    /// <returns>Null if that would take more than one operation.</returns>
    FilePlace? Find(long offset, int length, bool isToWrite) => null;

    void Write(long offset, ReadOnlySpan<byte> data);

    /// <summary>Writes the pieces consecutively, in a single operation if the device can.</summary>
    void Write(long offset, ReadOnlySpan<BlockPiece> pieces)
    {
        foreach (BlockPiece piece in pieces)
        {
            Write(offset, piece.Bytes);
            offset += piece.Length;
        }
    }

    /// <summary>
    /// The same, together with the group's other writes where the device can: written when the group ends, at the latest.
    /// </summary>
    void Write(long offset, ReadOnlySpan<BlockPiece> pieces, WriteGroup group) => Write(offset, pieces);

    /// <summary>Makes all written data durable. After a failure, the contents of the disk are unknown.</summary>
    void Sync();
}
