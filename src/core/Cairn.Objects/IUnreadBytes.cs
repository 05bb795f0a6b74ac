using System.Runtime.InteropServices;

namespace Cairn.Objects;

/// <summary>Bytes that are in a file still: a socket can take them from there, and whoever looks at them has them read first.</summary>
public interface IUnreadBytes
{
    /// <summary>They are in their array now, and maybe no longer where they were.</summary>
    bool IsRead { get; }

    /// <summary>Where they are, one range behind the other, for as long as their buffer is not disposed.</summary>
    IReadOnlyList<FileRange> Ranges { get; }

    /// <summary>Reads the bytes into their array and verifies them, unless that is done already. It may block on the disk.</summary>
    /// <exception cref="IOException">The bytes can't be read, or differ from those that were written.</exception>
    void Read();
}

public readonly record struct FileRange(SafeHandle File, long Offset, int Length);
