using System.Runtime.InteropServices;

namespace Cairn.Objects;

/// <summary>Bytes that are in a file still: a socket can take them from there, and whoever looks at them has them read first.</summary>
public interface IUnreadBytes
{
    /// <summary>They are in their array now, and maybe no longer where they were.</summary>
    bool IsRead { get; }

    /// <summary>Where they are, one range behind the other, for as long as their buffer is not disposed.</summary>
    IReadOnlyList<FileRange> Ranges { get; }

    /// <summary>Reads them into their array, and verifies them, if that has not been done. It may wait for a disk.</summary>
    /// <exception cref="IOException">They can't be read, or are not those that were written.</exception>
    void Read();
}

public readonly record struct FileRange(SafeHandle File, long Offset, int Length);
