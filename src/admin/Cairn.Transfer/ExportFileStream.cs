using System.Security.Cryptography;
using System.Text;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Transfer;

/// <summary>
/// The destination of an export. A regular file is written beside its path and renamed by <see cref="Commit"/>, so a
/// failed export leaves the previous file intact. Devices, pipes and open descriptors are written directly, and are not
/// seekable, so that holes overwrite their contents.
/// </summary>
internal sealed class ExportFileStream : Stream
{
    private const nuint GetDiskBytes = 0x80081272; // BLKGETSIZE64
    private const int ZeroRange = 0x10; // FALLOC_FL_ZERO_RANGE
    private const int KeepSize = 0x01; // FALLOC_FL_KEEP_SIZE
    private const int MinZeroRangeBytes = 64 << 10;
    private const int NameDigestBytes = 8;

    private readonly FileStream _file;
    private readonly bool _isDisk;

    /// <summary>The final path, or null if the file is written directly.</summary>
    private readonly string? _target;

    private ExportFileStream(FileStream file, string? target, bool isDisk)
    {
        _file = file;
        _target = target;
        _isDisk = isDisk;
    }

    public override bool CanRead => false;

    public override bool CanSeek => _target is not null;

    public override bool CanWrite => true;

    public override long Length => _file.Length;

    public override long Position
    {
        get => _file.Position;
        set => _file.Position = value;
    }

    /// <summary>
    /// Opens the destination of an export. A regular file, new or existing, is written as a partial file, which is
    /// renamed by <see cref="Commit"/>. Anything else is written directly.
    /// </summary>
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
        bool isRegularFile = existing is { IsRegularFile: true };
        if (existing is null || isRegularFile)
        {
            // The target of a symbolic link is replaced, so the link itself is kept. There is no target if the link
            // stands for an open file descriptor, as /dev/fd/3 does.
            string? target = KernelPath.FollowLinks(path);
            if (target is not null)
            {
                return OpenPartialFile(target, targetExists: existing is not null);
            }
        }

        return OpenInPlace(path, isRegularFile, size);
    }

    /// <summary>Opens a device, a pipe or an open file descriptor, which cannot be replaced by renaming.</summary>
    /// <exception cref="AdminException">The path is a block device that is smaller than the size.</exception>
    private static ExportFileStream OpenInPlace(string path, bool isRegularFile, long size)
    {
        FileMode mode = isRegularFile ? FileMode.Truncate : FileMode.Open;
        FileShare share = isRegularFile ? FileShare.ReadWrite : FileShare.None;
        FileStream file = new(path, mode, FileAccess.Write, share, bufferSize: 0);
        long? capacity = GetDiskSize(file);
        if (capacity is not null && capacity < size)
        {
            file.Dispose();
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"{path} is too small: its size is {capacity} bytes, but the volume requires {size} bytes"
            );
        }

        return new ExportFileStream(file, target: null, isDisk: capacity is not null);
    }

    /// <returns>The size of a block device, or null for any other file.</returns>
    public static long? GetDiskSize(FileStream file)
    {
        int result = Libc.ioctl(file.SafeFileHandle, GetDiskBytes, out long size);
        return result == 0 ? size : null;
    }

    /// <summary>Moves the complete file into place, and returns when that is durable.</summary>
    /// <returns>Whether it replaced an existing file.</returns>
    public bool Commit()
    {
        Flush();
        if (_target is null)
        {
            return false;
        }

        if (!File.Exists(_file.Name))
        {
            throw new AdminException(
                ErrorCode.ConcurrentChange,
                $"{_target} was not written, because a later export or another program has removed the partial file"
            );
        }

        bool existed = File.Exists(_target);
        File.Move(_file.Name, _target, overwrite: true);
        SyncDirectory(Path.GetDirectoryName(_file.Name)!);
        return existed;
    }

    public override void Write(ReadOnlySpan<byte> buffer)
    {
        if (TryZeroRange(buffer))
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

    /// <summary>
    /// Creates the file that <see cref="Commit"/> renames to the target. It gets the owner and the permissions of the
    /// file that it will replace.
    /// </summary>
    private static ExportFileStream OpenPartialFile(string target, bool targetExists)
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            BufferSize = 0,
            UnixCreateMode = targetExists ? UnixFileMode.UserRead | UnixFileMode.UserWrite : null,
        };

        // The target's own name could be too long to be part of another name.
        byte[] digest = SHA256.HashData(Encoding.UTF8.GetBytes(Path.GetFileName(target)));
        string prefix = $"cairn-export-{Convert.ToHexStringLower(digest, 0, NameDigestBytes)}-";
        string directory = Path.GetDirectoryName(target)!;
        RemoveEarlierPartialFiles(directory, prefix);

        string partialPath = Path.Combine(directory, $"{prefix}{Guid.NewGuid():N}.partial");
        FileStream partial = new(partialPath, options);
        FileOwnership.Inherit(target, partial.SafeFileHandle);
        return new ExportFileStream(partial, target, isDisk: false);
    }

    /// <summary>
    /// Frees the space of killed exports to the same file. It also fences one that is only suspended, which would
    /// otherwise replace this export's result later.
    /// </summary>
    private static void RemoveEarlierPartialFiles(string directory, string prefix)
    {
        EnumerationOptions options = new() { IgnoreInaccessible = true };
        foreach (string earlier in Directory.EnumerateFiles(directory, $"{prefix}*.partial", options))
        {
            try
            {
                File.Delete(earlier);
            }
            catch (UnauthorizedAccessException)
            {
                // It belongs to another user of a shared directory such as /tmp.
            }
        }
    }

    /// <summary>Syncs a directory. Errors are ignored, because not every file system can do that.</summary>
    private static void SyncDirectory(string path)
    {
        using SafeFileHandle directory = new(Libc.open(path, flags: 0, mode: 0), ownsHandle: true);
        if (!directory.IsInvalid)
        {
            _ = Libc.fsync(directory);
        }
    }

    /// <summary>
    /// Asks a block device to zero the range at the current position, which may be faster than writing zeros.
    /// </summary>
    /// <returns>False if the buffer still has to be written.</returns>
    private bool TryZeroRange(ReadOnlySpan<byte> buffer)
    {
        if (!_isDisk || buffer.Length < MinZeroRangeBytes || buffer.ContainsAnyExcept((byte)0))
        {
            return false;
        }

        return Libc.fallocate(_file.SafeFileHandle, ZeroRange | KeepSize, _file.Position, buffer.Length) == 0;
    }

    /// <param name="error">The exception with which .NET reports EFBIG.</param>
    private static IOException CreateTooLargeException(ArgumentOutOfRangeException error) =>
        new(
            "the volume is larger than the largest file that the target file system supports; "
                + "use 'cairn volume export-diff'",
            error
        );
}
