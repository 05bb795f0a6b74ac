using Cairn.Common;
using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>Data in a file, in two places of it, and an array that it may be read into.</summary>
internal sealed class UnreadFile : IUnreadBytes, IDisposable
{
    private const int First = 1 << 20;
    private const int Between = 300;
    private readonly string _path = Path.GetTempFileName();
    private readonly SafeFileHandle _file;
    private readonly byte[] _array;
    private readonly SummedMemory _memory;

    /// <param name="content">Whole blocks, more than one MiB.</param>
    public UnreadFile(byte[] content)
    {
        _file = File.OpenHandle(_path, FileMode.Open, FileAccess.ReadWrite);
        RandomAccess.Write(_file, content.AsSpan(First), 0);
        RandomAccess.Write(_file, content.AsSpan(0, First), content.Length - First + Between);
        Ranges = [new FileRange(_file, content.Length - First + Between, First), new FileRange(_file, 0, content.Length - First)];
        _array = new byte[content.Length];
        _memory = new SummedMemory(_array, 0, content.Length, [.. content.Chunk(4096).Select(static block => Crc32C.Compute(block))], this);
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
