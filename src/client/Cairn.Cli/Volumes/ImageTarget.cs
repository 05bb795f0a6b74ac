using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Cli.Volumes;

/// <summary>
/// The destination of a volume's export, written from first byte to last: a file, a disk, or standard output. Holes in the volume read as
/// zeroes afterwards, whatever was there before.
/// </summary>
internal sealed class ImageTarget : IAsyncDisposable
{
    private const nuint GetDiskBytes = 0x80081272; // BLKGETSIZE64
    private const int ZeroRange = 0x10; // FALLOC_FL_ZERO_RANGE
    private const int KeepSize = 0x01;

    private readonly Stream _output;
    private readonly FileStream? _disk;
    private readonly long _size;

    private ImageTarget(Stream output, FileStream? disk, long size) => (_output, _disk, _size) = (output, disk, size);

    /// <param name="path">"-" is standard output.</param>
    /// <param name="size">Bytes of the volume.</param>
    /// <exception cref="CliException">It is a disk, and too small.</exception>
    public static ImageTarget Open(string path, long size)
    {
        if (path == "-")
        {
            return new ImageTarget(new StandardOutput(), disk: null, size);
        }

        FileStream file = new(path, FileMode.Create, FileAccess.Write, FileShare.None, bufferSize: 0);
        bool isDisk = Libc.ioctl(file.SafeFileHandle, GetDiskBytes, out long room) == 0;
        if (isDisk && room < size)
        {
            file.Dispose();
            throw new CliException(ErrorCode.InvalidArgument, $"{path} has {room} bytes, and the volume {size}");
        }

        return new ImageTarget(file, isDisk ? file : null, size);
    }

    /// <summary>Writes what comes next.</summary>
    /// <param name="data">Null: zeroes.</param>
    public async Task WriteAsync(byte[]? data, int length, CancellationToken cancellationToken)
    {
        // A new file has zeroes wherever nothing is written. A disk has to be zeroed, and may have a faster way than writing.
        if (data is null && _output.CanSeek
            && (_disk is null || Libc.fallocate(_disk.SafeFileHandle, ZeroRange | KeepSize, _output.Position, length) == 0))
        {
            _output.Position += length;
            return;
        }

        await _output.WriteAsync((data ?? new byte[length]).AsMemory(0, length), cancellationToken);
    }

    /// <summary>Returns when everything is durable.</summary>
    public void Complete()
    {
        if (_output is FileStream file)
        {
            // A disk, a pipe or /dev/null has no length to set.
            if (FileKind.At(file.Name) is { IsPlain: true })
            {
                file.SetLength(_size);
            }

            file.Flush(flushToDisk: true);
        }
    }

    public ValueTask DisposeAsync() => _output.DisposeAsync();
}
