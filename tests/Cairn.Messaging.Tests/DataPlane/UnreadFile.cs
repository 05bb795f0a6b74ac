using Cairn.Common;
using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>Data stored in two ranges of a file, with an array that it can be read into.</summary>
internal sealed class UnreadFile : IDeferredData, IDisposable
{
    private const int FirstRangeBytes = 1 << 20;
    private const int GapBytes = 300;
    private readonly string _path = Path.GetTempFileName();
    private readonly SafeFileHandle _file;
    private readonly byte[] _array;
    private readonly ChecksummedMemory _memory;

    /// <param name="content">The data, which must be a multiple of the block size and larger than 1 MiB.</param>
    public UnreadFile(byte[] content)
    {
        _file = File.OpenHandle(_path, FileMode.Open, FileAccess.ReadWrite);

        // In the file, the second range comes first, and a gap separates the two.
        int secondRangeBytes = content.Length - FirstRangeBytes;
        int firstRangeOffset = secondRangeBytes + GapBytes;
        RandomAccess.Write(_file, content.AsSpan(FirstRangeBytes), 0);
        RandomAccess.Write(_file, content.AsSpan(0, FirstRangeBytes), firstRangeOffset);
        Ranges = [new FileRange(_file, firstRangeOffset, FirstRangeBytes), new FileRange(_file, 0, secondRangeBytes)];
        _array = new byte[content.Length];
        _memory = new ChecksummedMemory(
            _array,
            0,
            content.Length,
            [.. content.Chunk(4096).Select(static block => Crc32C.Compute(block))],
            this
        );
    }

    public ReadOnlyMemory<byte> Memory => _memory.Memory;

    public bool IsRead { get; private set; }

    public IReadOnlyList<FileRange> Ranges { get; }

    public void Read()
    {
        int done = 0;
        foreach (FileRange range in Ranges)
        {
            done += RandomAccess.Read(_file, _array.AsSpan(done, range.Length), range.Offset);
        }

        IsRead = true;
    }

    public void Dispose()
    {
        _file.Dispose();
        File.Delete(_path);
    }
}
