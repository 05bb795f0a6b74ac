using System.Runtime.InteropServices;

namespace Cairn.Objects;

/// <summary>
/// Data that has not been read from its file yet. It can be sent to a socket directly from the file; any other use
/// reads it into memory first.
/// </summary>
public interface IDeferredData
{
    /// <summary>Whether the data has been read into its array. After that, it may no longer be in the file.</summary>
    bool IsRead { get; }

    /// <summary>The file ranges that hold the bytes, in order. They are valid until the buffer is disposed.</summary>
    IReadOnlyList<FileRange> Ranges { get; }

    /// <summary>
    /// Reads the data into its array and verifies it, unless it has already been read. May block on disk I/O.
    /// </summary>
    /// <exception cref="IOException">The data cannot be read or does not match what was written.</exception>
    void Read();
}

public readonly record struct FileRange(SafeHandle File, long Offset, int Length);
