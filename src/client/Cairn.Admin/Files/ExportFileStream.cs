using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Admin.Files;

/// <summary>
/// The destination of an export. A regular file is written beside its path and renamed by <see cref="Commit"/>, so a
/// failed export leaves the previous file intact. Devices, pipes and open descriptors are written directly, and are not
/// seekable, so that holes overwrite their contents.
/// </summary>
internal sealed class ExportFileStream : Stream
{
    private const nuint GetDiskBytes = 0x80081272; // BLKGETSIZE64
    private const int ZeroRange = 0x10; // FALLOC_FL_ZERO_RANGE
    private const int KeepSize = 0x01;
    private const int MinZeroRangeBytes = 64 << 10;

    private readonly FileStream _file;
    private readonly bool _isDisk;

    /// <summary>The final path, or null if the file is written directly.</summary>
    private readonly string? _target;

    private ExportFileStream(FileStream file, string? target, bool isDisk) =>
        (_file, _target, _isDisk) = (file, target, isDisk);

    public override bool CanRead => false;

    public override bool CanSeek => _target is not null;

    public override bool CanWrite => true;

    public override long Length => _file.Length;

    public override long Position
    {
        get => _file.Position;
        set => _file.Position = value;
    }

    /// <param name="size">The number of bytes that a block device must have room for.</param>
    /// <exception cref="AdminException">The path is a directory, or a block device that is too small.</exception>
    public static ExportFileStream Open(string path, long size)
    {
        if (path.Length == 0 || Path.EndsInDirectorySeparator(path) || Directory.Exists(path))
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"'{path}' names a directory; specify the name of a file"
            );
        }

        FileModeInfo? existing = FileModeInfo.FromPath(path);
        if (existing is null or { IsRegularFile: true } && KernelPath.FollowLinks(path) is { } target)
        {
            // A symbolic link is kept, and so are the owner and the permissions of the file that is replaced.
            FileStreamOptions options = new()
            {
                Mode = FileMode.CreateNew,
                Access = FileAccess.Write,
                BufferSize = 0,
                UnixCreateMode = existing is null ? null : UnixFileMode.UserRead | UnixFileMode.UserWrite,
            };
            FileStream partial = new(
                Path.Combine(Path.GetDirectoryName(target)!, $"cairn-export-{Guid.NewGuid():N}.partial"),
                options
            );
            FileOwnership.Inherit(target, partial.SafeFileHandle);
            return new ExportFileStream(partial, target, isDisk: false);
        }

        (FileMode mode, FileShare share) = existing is { IsRegularFile: true }
            ? (FileMode.Truncate, FileShare.ReadWrite)
            : (FileMode.Open, FileShare.None);
        FileStream file = new(path, mode, FileAccess.Write, share, bufferSize: 0);
        long? capacity = GetDiskSize(file);
        if (capacity < size)
        {
            file.Dispose();
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"{path} is too small: its size is {capacity} bytes, but the volume requires {size} bytes"
            );
        }

        return new ExportFileStream(file, target: null, capacity is not null);
    }

    /// <returns>The size of a block device, or null for any other file.</returns>
    public static long? GetDiskSize(FileStream file) =>
        Libc.ioctl(file.SafeFileHandle, GetDiskBytes, out long size) == 0 ? size : null;

    /// <summary>Moves the complete file into place, and returns when that is durable.</summary>
    /// <returns>Whether it replaced an existing file.</returns>
    public bool Commit()
    {
        Flush();
        if (_target is null)
        {
            return false;
        }

        bool exists = File.Exists(_target);
        File.Move(_file.Name, _target, overwrite: true);
        using SafeFileHandle directory = new(
            Libc.open(Path.GetDirectoryName(_file.Name)!, flags: 0, mode: 0),
            ownsHandle: true
        );
        _ = directory.IsInvalid ? 0 : Libc.fsync(directory); // Not every file system can sync a directory.
        return exists;
    }

    public override void Write(ReadOnlySpan<byte> buffer)
    {
        // A block device may have a faster way to zero a range than writing it.
        if (
            _isDisk
            && buffer.Length >= MinZeroRangeBytes
            && !buffer.ContainsAnyExcept((byte)0)
            && Libc.fallocate(_file.SafeFileHandle, ZeroRange | KeepSize, _file.Position, buffer.Length) == 0
        )
        {
            _file.Position += buffer.Length;
            return;
        }

        try
        {
            _file.Write(buffer);
        }
        catch (ArgumentOutOfRangeException e)
        {
            throw CreateTooLargeException(e);
        }
    }

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override void Flush() => _file.Flush(flushToDisk: true);

    public override void SetLength(long value)
    {
        try
        {
            _file.SetLength(value);
        }
        catch (ArgumentOutOfRangeException e)
        {
            throw CreateTooLargeException(e);
        }
    }

    public override long Seek(long offset, SeekOrigin origin) => _file.Seek(offset, origin);

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        _file.Dispose();
        if (_target is not null)
        {
            File.Delete(_file.Name);
        }

        base.Dispose(disposing);
    }

    /// <param name="error">The exception with which .NET reports EFBIG.</param>
    private static IOException CreateTooLargeException(ArgumentOutOfRangeException error) =>
        new(
            "the volume is larger than the largest file that the target file system supports; use 'cairn volume export-diff'",
            error
        );
}
