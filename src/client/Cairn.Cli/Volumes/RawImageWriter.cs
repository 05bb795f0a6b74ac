using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Cli.Volumes;

/// <summary>
/// The destination of a volume export, written sequentially: a file, a block device or standard output. Holes in the volume read as zeros
/// afterwards, regardless of the previous contents.
/// </summary>
internal sealed class RawImageWriter : IAsyncDisposable
{
    private const nuint GetDiskBytes = 0x80081272; // BLKGETSIZE64
    private const int ZeroRange = 0x10; // FALLOC_FL_ZERO_RANGE
    private const int KeepSize = 0x01;

    private readonly Stream _output;
    private readonly FileStream? _disk;
    private readonly long _size;

    private RawImageWriter(Stream output, FileStream? disk, long size) => (_output, _disk, _size) = (output, disk, size);

    /// <param name="path">The path, or "-" for standard output.</param>
    /// <param name="size">The size of the volume in bytes.</param>
    /// <exception cref="CliException">The path is a block device that is too small.</exception>
    public static RawImageWriter Open(string path, long size)
    {
        if (path == "-")
        {
            return new RawImageWriter(new StandardOutput(), disk: null, size);
        }

        FileStream file = new(path, FileMode.Create, FileAccess.Write, FileShare.None, bufferSize: 0);
        bool isDisk = Libc.ioctl(file.SafeFileHandle, GetDiskBytes, out long capacity) == 0;
        if (isDisk && capacity < size)
        {
            file.Dispose();
            throw new CliException(
                ErrorCode.InvalidArgument, $"{path} is too small: its size is {capacity} bytes, but the volume requires {size} bytes");
        }

        return new RawImageWriter(file, isDisk ? file : null, size);
    }

    /// <summary>Writes the next range of the image.</summary>
    /// <param name="data">The data, or null to write zeros.</param>
    public async Task WriteAsync(byte[]? data, int length, CancellationToken cancellationToken)
    {
        // Unwritten ranges of a new file read as zeros. A block device must be zeroed explicitly, and may support a faster way than
        // writing.
        if (data is null && _output.CanSeek
            && (_disk is null || Libc.fallocate(_disk.SafeFileHandle, ZeroRange | KeepSize, _output.Position, length) == 0))
        {
            _output.Position += length;
            return;
        }

        await _output.WriteAsync((data ?? new byte[length]).AsMemory(0, length), cancellationToken);
    }

    /// <summary>Completes the image and returns when it is durable.</summary>
    public void Complete()
    {
        if (_output is FileStream file)
        {
            // The length of a block device, a pipe or /dev/null cannot be set.
            if (FileModeInfo.FromPath(file.Name) is { IsRegularFile: true })
            {
                file.SetLength(_size);
            }

            file.Flush(flushToDisk: true);
        }
    }

    public ValueTask DisposeAsync() => _output.DisposeAsync();
}
