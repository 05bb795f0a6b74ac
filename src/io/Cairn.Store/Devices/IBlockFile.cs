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

    /// <summary>Space that it has, with what the file system below has left for it. A device has all of its own.</summary>
    long SpaceMax => long.MaxValue;

    /// <summary>
    /// Reserves the space of a range, so that a write there cannot run out of it. The file is as long as its end at least. Where little is
    /// left, that is kept for what is written without asking.
    /// </summary>
    /// <exception cref="DiskFullException">There is not as much.</exception>
    void Allocate(long offset, long length);

    /// <summary>Fills the buffer.</summary>
    /// <exception cref="EndOfStreamException">The file ends before.</exception>
    void Read(long offset, Span<byte> buffer);

    /// <summary>Fills the buffer by way of the kernel's page cache, which keeps what was read until that memory is needed.</summary>
    /// <exception cref="EndOfStreamException">The file ends before.</exception>
    void ReadCached(long offset, Span<byte> buffer) => Read(offset, buffer);

    /// <summary>Copies from the kernel's page cache without waiting for the disk.</summary>
    /// <returns>Bytes copied, from the first on: up to the first block that is not there.</returns>
    int ReadIfCached(long offset, Span<byte> buffer) => 0;

    /// <summary>What the kernel's page cache has of a range is wrong: the next to read it gets it from the disk.</summary>
    void ForgetCached(long offset, int length)
    {
    }

    /// <summary>Says where a range is, for a socket to take it from.</summary>
    /// <returns>False: nobody else can read this file.</returns>
    bool TryLocate(long offset, int length, List<FileRange> ranges) => false;

    /// <summary>Says where a range is, for a ring to read it, or to write it with nothing else to be synced.</summary>
    /// <returns>Null: that takes more than one operation.</returns>
    FilePlace? Find(long offset, int length, bool isToWrite) => null;

    void Write(long offset, ReadOnlySpan<byte> data);

    /// <summary>Writes the pieces one behind the other: in one go where the device can.</summary>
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

    /// <summary>What was written is on stable media when this returns. After it failed, nothing is known of what is on the disk.</summary>
    void Sync();
}
