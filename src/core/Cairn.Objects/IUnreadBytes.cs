using System.Runtime.InteropServices;

namespace Cairn.Objects;

/// <summary>Bytes that are still in a file. A socket can send them from there. Any other use reads them into memory first.</summary>
public interface IUnreadBytes
{
    /// <summary>Whether the bytes have been read into their array. They may then no longer be in the file.</summary>
    bool IsRead { get; }

    /// <summary>The file ranges that hold the bytes, in order. They are valid until the buffer is disposed.</summary>
    IReadOnlyList<FileRange> Ranges { get; }

    /// <summary>Reads the bytes into their array and verifies them, unless that is done already. It may block on the disk.</summary>
    /// <exception cref="IOException">The bytes can't be read, or differ from those that were written.</exception>
    void Read();
}

public readonly record struct FileRange(SafeHandle File, long Offset, int Length);
